package postgrescdc

import (
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// partialSQL lists the tables and partitions below some tables whose log has only the keys of old
// rows. The log takes the old values by the partition's identity, and marks them as whole by that
// of its root.
const partialSQL = `WITH RECURSIVE tree(schema, name, oid) AS (
	SELECT n.nspname, c.relname, c.oid FROM pg_class c JOIN pg_namespace n ON n.oid=c.relnamespace
	WHERE (n.nspname, c.relname) IN %s
	UNION ALL SELECT schema, name, inhrelid FROM tree JOIN pg_inherits ON inhparent=tree.oid
	JOIN pg_class c ON c.oid=inhrelid AND relispartition)
SELECT schema, name, n.nspname, c.relname FROM tree JOIN pg_class c USING (oid)
JOIN pg_namespace n ON n.oid=c.relnamespace WHERE c.relreplident<>'f' ORDER BY 3, 4`

// findPartialOldRows completes a survey's tables. Unpublished tables have no updates in the log.
func (c *conn) findPartialOldRows(
	ctx context.Context, tables []connectors.SurveyedTable, polled map[tableID]bool,
) error {
	var ids []tableID
	for _, t := range tables {
		ids = append(ids, tableID{t.Table.Database, t.Table.Name})
	}
	if len(ids) == 0 {
		return nil
	}
	rows, err := c.query(ctx, fmt.Sprintf(partialSQL, nameList(ids)))
	statements := map[tableID][]string{}
	for _, r := range rows {
		id := tableID{r[0], r[1]}
		statements[id] = append(statements[id], fullIdentitySQL(tableID{r[2], r[3]}))
	}
	for i, id := range ids {
		if t := &tables[i]; len(statements[id]) > 0 && !polled[id] {
			t.PartialOldRows, t.OldRowsFix = true, "run "+strings.Join(statements[id], "; ")
		}
	}
	return err
}

func fullIdentitySQL(id tableID) string {
	return "ALTER TABLE " + id.quoted() + " REPLICA IDENTITY FULL"
}

func oldRowsAdvice(tables []string) string {
	var statements []string
	for _, table := range tables {
		schema, name, _ := strings.Cut(table, ".")
		statements = append(statements, fullIdentitySQL(tableID{schema, name}))
	}
	return "PostgreSQL logs them after " + strings.Join(statements, "; ") + "; partitions need the same statement."
}
