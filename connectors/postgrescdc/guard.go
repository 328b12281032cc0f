package postgrescdc

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

// A table that ALTER TABLE or TRUNCATE has rewritten looks empty to a transaction whose snapshot is older. So chunks
// are read in READ COMMITTED, where a statement takes its snapshot after its locks. Only a table without a key needs an
// older snapshot, and checkFrozen guards that read.
const (
	beginChunk  = "BEGIN ISOLATION LEVEL READ COMMITTED READ ONLY"
	beginFrozen = "BEGIN ISOLATION LEVEL REPEATABLE READ READ ONLY"
)

// definitionSQL is an expression that changes with the columns of the table with the given OID.
func definitionSQL(oid string) string {
	return "(SELECT " + oid + "::text || md5(coalesce(string_agg(" +
		"format('%s %I %s %s', attnum, attname, atttypid, atttypmod), ',' ORDER BY attnum), '')) " +
		"FROM pg_attribute WHERE attrelid=" + oid + " AND attnum>0 AND NOT attisdropped)"
}

// presentDefinition is definitionSQL for the table that has the reader's name now.
func (r *reader) presentDefinition() string {
	return definitionSQL(quoteText(r.id.quoted()) + "::regclass::oid")
}

// lock runs begin, takes the lock of a SELECT, and checks that the name still stands for the table that the reader has
// looked up. LOCK TABLE would need more than column privileges.
func (c *conn) lock(ctx context.Context, r *reader, begin string) error {
	row, err := c.one(ctx, begin+r.shape.keys.setPath+"SELECT FROM "+r.from+" LIMIT 0; SELECT "+r.presentDefinition())
	if err != nil {
		return changed(err)
	}
	if row[0] != r.definition {
		return snapshot.ErrOutdated
	}
	return nil
}

// checkFrozen locks a table in a transaction with an imported snapshot, and checks that neither the table nor one of
// its partitions was rewritten since. A lock from before the snapshot would block a waiting ALTER TABLE, for which the
// creation of the snapshot's slot waits.
func (c *conn) checkFrozen(ctx context.Context, r *reader) error {
	if err := c.lock(ctx, r, ""); err != nil {
		return err
	}
	// pg_class is read with the snapshot, while pg_relation_filenode sees the latest state.
	row, err := c.one(ctx, fmt.Sprintf(`WITH RECURSIVE tree(oid) AS (SELECT %d::oid UNION ALL
		SELECT inhrelid FROM pg_inherits JOIN tree ON inhparent=tree.oid JOIN pg_class p ON p.oid=inhparent
		WHERE p.relkind='p')
		SELECT count(*) FROM pg_class JOIN tree USING (oid)
		WHERE relkind='r' AND relfilenode IS DISTINCT FROM pg_relation_filenode(oid)`, r.oid))
	if err == nil && row[0] != "0" {
		return snapshot.ErrOutdated
	}
	return err
}

// keyAccess says how statements compare the key of a table. ORDER BY always uses the operators of the key's type, but
// the server finds > and = only in the search path. Without them it fails (ltree), or uses another order (citext).
type keyAccess struct {
	// setPath is a statement that adds the schemas of the operators to the search path of the transaction. It ends with
	// a semicolon, or is empty. The session's path stays, because it decides how events name types.
	setPath string
	// asText means that the user may not use such a schema. Keys are then compared as text, without the index.
	asText bool
}

// column returns the expression that compares a key column.
func (k keyAccess) column(name string) string {
	if k.asText {
		return "concat(" + quoteName(name) + `) COLLATE "C"` // unlike a cast, concat gives the text that clients get
	}
	return quoteName(name)
}

// keyAccess returns the access to the keys of tables, given as an SQL array of OIDs.
func (c *conn) keyAccess(ctx context.Context, oids string) (map[uint32]keyAccess, error) {
	rows, err := c.query(ctx, fmt.Sprintf(`SELECT i.indrelid, string_agg(DISTINCT quote_ident(n.nspname), ','),
		bool_and(has_schema_privilege(n.oid, 'USAGE'))
		FROM pg_index i JOIN pg_opclass o ON o.oid=ANY(i.indclass) JOIN pg_namespace n ON n.oid=o.opcnamespace
		WHERE i.indrelid=ANY(%s) AND n.nspname<>ALL(current_schemas(true)) AND (i.indisprimary OR i.indisreplident OR
			i.indisunique AND NOT EXISTS (SELECT FROM pg_index p WHERE p.indrelid=i.indrelid AND p.indisprimary))
		GROUP BY 1`, oids))
	out := map[uint32]keyAccess{}
	for _, r := range rows {
		access := keyAccess{asText: r[2] != "t"}
		if !access.asText {
			access.setPath = "SET LOCAL search_path=" + sessionParams["search_path"] + "," + r[1] + ";"
		}
		out[oidOf(r[0])] = access
	}
	return out, err
}
