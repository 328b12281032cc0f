package mysqlcdc

import (
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// These queries return a member of an ENUM or SET, without reading rows. They take table, column and value.
const (
	mysqlMemberSQL = "WITH RECURSIVE m(n, v) AS (SELECT 0, t.%[2]s FROM (SELECT 1) d LEFT JOIN %[1]s t ON FALSE " +
		"UNION ALL SELECT 1, %[3]d FROM m WHERE n=0) SELECT CONVERT(v USING utf8mb4) FROM m WHERE n=1"
	mariaMemberSQL = "BEGIN NOT ATOMIC DECLARE v TYPE OF %[1]s.%[2]s DEFAULT %[3]d; " +
		"SET @member=CONVERT(v USING utf8mb4); END"
)

// restoreMembers corrects the members of an ENUM or SET. The catalog shows each character beyond U+FFFF, such as an
// emoji, as a question mark. MySQL 5.7 cannot answer the query, so the question marks stay there.
func (c *conn) restoreMembers(ctx context.Context, id tableID, col *record.Column, mariadb bool) error {
	kind, _, _ := strings.Cut(col.Type, "(")
	for i, shown := range col.Values {
		if !strings.Contains(shown, "?") {
			continue
		}
		value := uint64(i + 1)
		if col.Family == record.FamilySet {
			value = 1 << i
		}
		row, err := c.readMember(ctx, mariadb, id.quoted(), quoteName(col.Name), value)
		if connectors.IsRetriable(err) {
			return err
		}
		if row != nil && row[0] != shown && asInCatalog(row[0]) == shown { // the column may have changed meanwhile
			col.Values[i] = row[0]
			col.Type = membersType(kind, col.Values)
		}
	}
	return ctx.Err()
}

func (c *conn) readMember(ctx context.Context, mariadb bool, table, column string, value uint64) ([]string, error) {
	if !mariadb {
		return c.one(ctx, fmt.Sprintf(mysqlMemberSQL, table, column, value))
	}
	if err := c.exec(ctx, fmt.Sprintf(mariaMemberSQL, table, column, value)); err != nil {
		return nil, err
	}
	return c.one(ctx, "SELECT @member")
}

func asInCatalog(text string) string {
	return strings.Map(func(r rune) rune {
		if r > 0xFFFF {
			return '?'
		}
		return r
	}, text)
}
