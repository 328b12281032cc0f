package sqlsink

import (
	"context"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// nameFormat makes the names of targets. The points of a topic's name separate, as with the JDBC
// sinks; those of a database's or a table's do not.
type nameFormat struct {
	namer tables.Namer
	// underscores replace the points of a topic's name.
	underscores bool
	installed   *installation
}

func nameFormatOf(config map[string]string, v configdef.Values, d sqldb.Dialect) nameFormat {
	format, underscores := naming(config, v)
	chosen := choicesOf(config, isPostgres(d))
	part := func(name string) string { return d.Join("", chosen.spell(name)) }
	return nameFormat{tables.Namer{Format: format, Routes: tables.RoutesOf(v), Part: part}, underscores, chosen.installed}
}

func (n *nameFormat) name(src *record.Table, topic string) string {
	if n.underscores {
		topic = strings.ReplaceAll(topic, ".", "_")
	}
	return n.installed.spell(n.namer.Name(src, topic))
}

// tableNamer finds the target of a source's table.
type tableNamer struct {
	*session
	nameFormat
	owners *tables.Owners
	// unquoted is true if a JDBC sink with this config would not quote names, so that the server has
	// put its tables' names into lower case. spellings are the names that were found.
	unquoted  bool
	spellings map[string]string
	// foldsNames is true if the server ignores the case of tables' names.
	foldsNames bool
}

func newTableNamer(ctx context.Context, s *session) *tableNamer {
	t := &tableNamer{session: s, nameFormat: nameFormatOf(s.tc.Config, s.v, s.dialect), foldsNames: s.db.FoldsNames(ctx)}
	t.owners = tables.NewOwners(s.tc, TableFormat, t.namer.Format)
	t.unquoted = !s.traits.FoldsCase && (strings.EqualFold(s.v.String("quote.sql.identifiers"), "never") ||
		t.underscores && !strings.EqualFold(s.v.String("quote.identifiers"), "true"))
	return t
}

// existing returns the name in lower case if the config does not quote names, and only that table
// exists. Otherwise it returns the name.
func (t *tableNamer) existing(ctx context.Context, name string) (string, error) {
	if !t.unquoted {
		return name, nil
	}
	if known, ok := t.spellings[name]; ok {
		return known, nil
	}
	lower := strings.ToLower(name)
	if lower == name {
		return name, nil
	}
	for _, spelling := range []string{name, lower} {
		list, err := t.db.Columns(ctx, spelling)
		if err != nil {
			return "", tables.OfTable(name, t.failure("read columns of "+spelling, err))
		}
		if len(list) > 0 {
			if t.spellings == nil {
				t.spellings = map[string]string{}
			}
			t.spellings[name] = spelling
			return spelling, nil
		}
	}
	return name, nil
}

// targetName returns the table for the rows of a record, unless it belongs to another topic.
func (t *tableNamer) targetName(ctx context.Context, r *record.Record, src *record.Table) (string, error) {
	name, err := t.existing(ctx, t.name(src, r.Topic))
	if err != nil {
		return "", err
	}
	owned := name
	if t.foldsNames {
		owned = strings.ToLower(name)
	}
	return name, t.owners.Claim(ctx, owned, r, src)
}
