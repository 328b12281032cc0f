package postgrescdc

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// From PostgreSQL 18 on, UPDATE and DELETE fail on a published table if its replica identity has a generated column
// that the publication leaves out. A publication can contain stored generated columns, but no virtual ones.
const generatedSince = 18

// generatedIdentities returns the tables whose replica identity, or that of a partition, has generated columns. The
// value is true if one of the columns is virtual. The map is empty on servers that do not mind such columns.
func (c *conn) generatedIdentities(ctx context.Context) (map[tableID]bool, error) {
	tables := map[tableID]bool{}
	if c.major() < generatedSince {
		return tables, nil
	}
	rows, err := c.query(ctx, `SELECT n.nspname, r.relname, bool_or(a.attgenerated='v')
		FROM pg_class c JOIN pg_attribute a ON a.attrelid=c.oid AND a.attgenerated<>'' AND NOT a.attisdropped,
		LATERAL (SELECT c.oid UNION SELECT relid::oid FROM pg_partition_ancestors(c.oid)) above (oid)
		JOIN pg_class r ON r.oid=above.oid JOIN pg_namespace n ON n.oid=r.relnamespace
		WHERE c.relkind='r' AND c.relpersistence='p' AND (c.relreplident='f' OR EXISTS (
			SELECT 1 FROM pg_index i WHERE i.indrelid=c.oid AND a.attnum=ANY(i.indkey)
			AND (c.relreplident='d' AND i.indisprimary OR c.relreplident='i' AND i.indisreplident)))
		GROUP BY 1, 2`)
	for _, r := range rows {
		tables[tableID{r[0], r[1]}] = r[2] == "t"
	}
	return tables, err
}

// lacksGenerated reports whether the publication would leave out a generated column of a table's replica identity. A
// publication that the connector creates has the stored ones, see needsGenerated.
func (info *serverInfo) lacksGenerated(id tableID) bool {
	virtual, has := info.generated[id]
	return virtual || has && info.pub != nil && !info.pub.generated
}

// needsGenerated reports whether a new publication must contain stored generated columns.
func (s *settings) needsGenerated(info *serverInfo) bool {
	if s.autocreate == "all_tables" {
		return len(info.generated) > 0
	}
	return slices.ContainsFunc(s.wanted(info), func(t found) bool { _, has := info.generated[t.id]; return has })
}

// generatedRefusal explains lacksGenerated for tables, given by their quoted names.
func (s *settings) generatedRefusal(key, value string, tables []string) *cdc.Refusal {
	return &cdc.Refusal{
		Code: connectors.CodeNoKey, Key: key, Value: value,
		Cause: fmt.Sprintf("The replica identity of %s has generated columns that publication %s cannot send, "+
			"so PostgreSQL rejects all UPDATE and DELETE statements while these tables are published",
			some(tables), s.publication),
		Fix: fmt.Sprintf("for stored columns, run ALTER PUBLICATION %s SET (publish_generated_columns = stored). "+
			"For virtual columns, run ALTER TABLE … REPLICA IDENTITY DEFAULT, or leave the tables out",
			quoteName(s.publication)),
	}
}
