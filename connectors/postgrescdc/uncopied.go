package postgrescdc

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
)

// skipExtensionTables leaves out the tables of extensions that the user cannot publish, such as
// PostGIS's spatial_ref_sys. CREATE EXTENSION fills them in a target.
func (s *settings) skipExtensionTables(info *serverInfo) {
	info.tables = slices.DeleteFunc(info.tables, func(t found) bool {
		_, published := info.have[t.id]
		skips := t.ofExtension && !t.owned && !published && !(t.polled && t.readable) &&
			s.polls() && s.autocreate == "filtered"
		if skips {
			info.skipped = append(info.skipped, t.id.String())
		}
		return skips
	})
}

// uncopiedNotes tells a plan's reader about the data that copies of the tables lack.
func (c *conn) uncopiedNotes(ctx context.Context, v *survey) (notes []connectors.Finding, err error) {
	if len(v.info.skipped) > 0 {
		notes = append(notes, connectors.Finding{
			Code:    connectors.CodeTableNotCaptured,
			Message: "These tables belong to extensions, and are not copied: " + some(v.info.skipped),
			Fix:     "if they have rows of your own, make the user a member of the role that owns them",
		})
	}
	rows, err := c.query(ctx, `SELECT inhparent, string_agg(nspname||'.'||c.relname, ', ' ORDER BY inhrelid)
		FROM pg_inherits JOIN pg_class c ON c.oid=inhrelid JOIN pg_namespace n ON n.oid=relnamespace
		WHERE NOT relispartition GROUP BY 1 ORDER BY 1`)
	if err != nil {
		return nil, err
	}
	for _, r := range rows {
		if t := v.tables[oidOf(r[0])]; t != nil {
			notes = append(notes, connectors.Finding{
				Code: connectors.CodeCopyDiffers, Table: t.id().String(),
				Message: fmt.Sprintf("Inheritance is not copied: a query of the copy of %s lacks the rows of %.200s",
					t.id(), r[1]),
				Fix: "query the copies with UNION ALL; with for: application, a cut-over to PostgreSQL restores it",
			})
		}
	}
	if len(v.tables) > 0 && c.set.polls() {
		notes = append(notes, connectors.Finding{
			Code:    connectors.CodeLogIncomplete,
			Message: "While a table is copied, PostgreSQL rejects ALTER TABLE … SET UNLOGGED for it",
			Fix:     "before such a migration, remove the table from the pipeline",
			Routine: true,
		})
	}
	row, err := c.one(ctx, "SELECT EXISTS (SELECT FROM pg_largeobject_metadata)")
	if err == nil && row[0] == "t" {
		notes = append(notes, connectors.Finding{
			Code:    connectors.CodeLogIncomplete,
			Message: "The database has large objects, which the log lacks. Copies have only their numbers",
			Fix: "a cut-over to PostgreSQL copies those to which columns of the types oid and lo refer, and " +
				"with for: application all",
		})
	}
	return notes, err
}
