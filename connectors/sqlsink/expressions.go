package sqlsink

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// expressionFollower keeps a copy's generated columns right. The sink writes no values to such a
// column, so it must not outlive the source's expression. The source reloads the table after the
// change.
type expressionFollower struct {
	*streamTarget
	state *follow.State
	event *connectors.TableEvent
}

// follow replaces or removes outdated expressions. altered means that the table had another
// description.
func (f expressionFollower) follow(ctx context.Context, altered bool) error {
	own := detailsOf(f.state)
	tgt, err := f.schema.presentTarget(ctx, f.state.Target)
	if err != nil {
		return err
	}
	now := map[int]string{}
	for _, c := range definitionOf(f.event).Columns {
		if c.Generated != "" {
			now[c.ID] = c.Generated
		}
		was, known := own.Expressions[c.ID]
		doubtful := was != c.Generated
		if !known { // earlier releases have stored no expressions
			doubtful = f.hasSourceSchema() && (altered || c.Generated == "")
		}
		if !doubtful {
			continue
		}
		name := f.names.columnName(c.Name)
		if to := tgt.Column(cmp.Or(f.state.Aliases[name], name)); to != nil && to.Generated {
			if err := f.update(ctx, to, c.Generated); err != nil {
				return err
			}
		}
	}
	own.Expressions = now
	return nil
}

func (f expressionFollower) sameDialect() bool { return definitionOf(f.event).Dialect == f.traits.Name }

// hasSourceSchema reports whether the copy's expressions come from the source, and not from a user.
func (f expressionFollower) hasSourceSchema() bool {
	return f.choices.application && f.policy.Evolve && f.sameDialect()
}

// update gives a column the source's expression, or else makes it an ordinary column.
func (f expressionFollower) update(ctx context.Context, to *sqldb.Column, expression string) error {
	table := f.state.Target
	if same, err := f.hasExpression(ctx, to, expression); same || err != nil {
		return err
	}
	if !f.policy.Evolve && !f.migrates {
		if isComparable := f.sameDialect() && isPostgres(f.dialect); expression != "" && !isComparable {
			return nil // the user may have translated it
		}
		return tables.Errorf(table, "table %s computes column %s by an expression that the source no longer has: "+
			"change the column as at the source", table, to.Name)
	}
	if f.event.Kind != connectors.TableReloadBegun {
		f.state.Differ("column " + to.Name + " had an outdated expression")
	}
	var err error
	for _, clause := range f.clauses(to, expression) {
		if err = f.alterTable(ctx, table, clause); err == nil || !lasts(err) || f.db.CauseOf(err) == sqldb.LockTimeout {
			break
		}
	}
	return err
}

// clauses returns the alternatives for update. A virtual column cannot become an ordinary one in
// place.
func (f expressionFollower) clauses(to *sqldb.Column, expression string) []string {
	name := f.dialect.Column(to.Name)
	list := []string{"ALTER " + name + " SET EXPRESSION AS (" + expression + ")", "ALTER " + name + " DROP EXPRESSION"}
	if !isPostgres(f.dialect) {
		ordinary := f.dialect.RelaxClause(to)
		typed, _, _ := strings.Cut(ordinary, " NULL")
		list = []string{typed + " AS " + expression + " VIRTUAL", ordinary}
	}
	if expression == "" || !f.hasSourceSchema() && !f.migrates {
		list = list[1:]
	}
	if to.Key {
		return list
	}
	return append(list, "DROP COLUMN "+name+", ADD COLUMN "+name+" "+to.Text)
}

func (f expressionFollower) hasExpression(ctx context.Context, to *sqldb.Column, expression string) (bool, error) {
	table := f.dialect.Quote(f.state.Target)
	if isPostgres(f.dialect) {
		rows, err := f.db.Texts(ctx, "SELECT '' FROM pg_attrdef JOIN pg_attribute ON attrelid=adrelid AND attnum=adnum "+
			"WHERE adrelid=to_regclass(?) AND attname=? AND pg_get_expr(adbin, adrelid)=?", table, to.Name, expression)
		return len(rows) > 0, f.failed("read the columns of "+table, err)
	}
	rows, err := f.db.Texts(ctx, "SHOW CREATE TABLE "+table)
	declares := func(line string) bool {
		return strings.HasPrefix(line, "  "+f.dialect.Column(to.Name)+" ") && strings.Contains(line, " AS "+expression+" ")
	}
	found := len(rows) > 0 && slices.ContainsFunc(strings.Split(rows[0][1], "\n"), declares)
	return found, f.failed("read the columns of "+table, err)
}
