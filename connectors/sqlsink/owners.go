package sqlsink

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

var (
	_ contract.TableReleaser   = (*task)(nil)
	_ contract.CutoverRecorder = (*task)(nil)
	_ follow.Ledger            = (*streamTarget)(nil)
	_ follow.ForgettingLedger  = (*streamTarget)(nil)
)

// ownersPerStatement and ownersPerQuery bound the size of a write and of a read.
const (
	ownersPerStatement = 500
	ownersPerQuery     = 20_000
)

// ledger implements follow.Ledger with rows of the table of states, so that it needs no further
// privilege. These rows have the connector /owner and no target, which hides them from other queries.
type ledger struct {
	syntax sqldb.Dialect
	// states is the name of that table, and current the connection's schema once it is known.
	states, current string
	// query returns no rows if its table is missing.
	query   func(ctx context.Context, statement string) ([][]string, error)
	execute func(ctx context.Context, statement string) error
}

type storedOwner struct {
	Table string `json:"table"`
	guard.Owner
}

// newLedger returns the ledger of a session. In PostgreSQL, it joins an open transaction.
func newLedger(s *session) *ledger {
	return &ledger{
		syntax: s.dialect, states: s.statesTable(),
		query: func(ctx context.Context, statement string) ([][]string, error) {
			rows, err := s.db.Texts(ctx, statement)
			if isMissingTable(err) {
				return nil, nil
			}
			return rows, s.failed("read the owners of tables", err)
		},
		execute: func(ctx context.Context, statement string) error {
			return s.failed("write to "+s.statesTable(), s.db.Define(ctx, statement))
		},
	}
}

func (l *ledger) findSchema(ctx context.Context) error {
	if l.current != "" {
		return nil
	}
	statement := "SELECT COALESCE(DATABASE(), '')"
	if isPostgres(l.syntax) {
		statement = "SELECT coalesce(current_schema()::text, '')"
	}
	rows, err := l.query(ctx, statement)
	if len(rows) > 0 {
		l.current = rows[0][0]
	}
	return err
}

// keyOf is the same for a table's name with and without its schema. It leaves out the ledger's own
// schema, which a restore may rename.
func (l *ledger) keyOf(name string) string {
	home, _ := l.syntax.Split(l.states)
	schema, table := l.syntax.Split(name)
	if schema = cmp.Or(schema, l.current); schema == cmp.Or(home, l.current) {
		schema = ""
	}
	return sqldb.ShortHash(schema, table)
}

// readRecords returns the records that meet a condition, by their keys.
func (l *ledger) readRecords(ctx context.Context, condition string) (map[string]storedOwner, error) {
	rows, err := l.query(ctx, "SELECT source, state FROM "+l.syntax.Quote(l.states)+
		" WHERE connector='/owner' AND topic='' AND "+condition)
	records := map[string]storedOwner{}
	for _, row := range rows {
		var one storedOwner
		if err := json.Unmarshal([]byte(row[1]), &one); err != nil {
			return nil, fmt.Errorf("the row %s of table %s is damaged; delete it: %w", row[0], l.states, err)
		}
		records[row[0]] = one
	}
	return records, err
}

// ReadOwners implements follow.Ledger.
func (l *ledger) ReadOwners(ctx context.Context, names []string) (map[string]guard.Owner, error) {
	if err := l.findSchema(ctx); err != nil {
		return nil, err
	}
	owners := map[string]guard.Owner{}
	for part := range slices.Chunk(names, ownersPerQuery) {
		keys := make([]string, len(part))
		for i, name := range part {
			keys[i] = l.keyOf(name)
		}
		records, err := l.readRecords(ctx, "source IN ('"+strings.Join(keys, "','")+"')")
		if err != nil {
			return nil, err
		}
		for i, name := range part {
			owners[name] = records[keys[i]].Owner
		}
	}
	return owners, nil
}

// ListOwners implements follow.ListingLedger.
func (l *ledger) ListOwners(ctx context.Context, _ string) (map[string]guard.Owner, error) {
	records, err := l.readRecords(ctx, "true")
	owners := map[string]guard.Owner{}
	for _, one := range records {
		owners[one.Table] = one.Owner
	}
	return owners, err
}

// WriteOwners implements follow.Ledger.
func (l *ledger) WriteOwners(ctx context.Context, owners map[string]guard.Owner) error {
	if err := l.findSchema(ctx); err != nil {
		return err
	}
	rows := map[string]string{}
	for name, o := range owners {
		text, _ := json.Marshal(storedOwner{name, o}) // it has only text and booleans
		key := l.keyOf(name)
		rows[key] = fmt.Sprintf("('/owner','','%s',-3,'',%s)", key, l.syntax.TextLiteral(string(text)))
	}
	return l.writeRows(ctx, slices.Sorted(maps.Values(rows)))
}

// DeleteOwner implements follow.ForgettingLedger.
func (l *ledger) DeleteOwner(ctx context.Context, name string) error {
	if err := l.findSchema(ctx); err != nil {
		return err
	}
	return l.execute(ctx, "DELETE FROM "+l.syntax.Quote(l.states)+
		" WHERE connector='/owner' AND topic='' AND source='"+l.keyOf(name)+"'")
}

// writeRows inserts or updates rows of the table of states, which are given as SQL.
func (l *ledger) writeRows(ctx context.Context, rows []string) error {
	insert := "INSERT INTO " + l.syntax.Quote(l.states) + " (connector, topic, source, kpartition, target, state) VALUES "
	update := " ON DUPLICATE KEY UPDATE state=VALUES(state)"
	if isPostgres(l.syntax) {
		update = " ON CONFLICT (connector, topic, source, kpartition) DO UPDATE SET state=excluded.state"
	}
	for part := range slices.Chunk(rows, ownersPerStatement) {
		if err := l.execute(ctx, insert+strings.Join(part, ",")+update); err != nil {
			return err
		}
	}
	return nil
}

// HasTable implements follow.Ledger. A table that the user may not read does not count as missing.
func (l *ledger) HasTable(ctx context.Context, name string) (bool, error) {
	statement := "SELECT concat(count(*)) FROM " + l.syntax.Quote(name) + " WHERE false"
	if isPostgres(l.syntax) { // an error would end the transaction
		statement = "SELECT '' WHERE to_regclass(" + l.syntax.TextLiteral(l.syntax.Quote(name)) + ") IS NOT NULL"
	}
	rows, err := l.query(ctx, statement)
	return len(rows) > 0, err
}

// WriteOwners leaves out the tables that another connector has adopted under an earlier release.
func (t *streamTarget) WriteOwners(ctx context.Context, owners map[string]guard.Owner) error {
	if err := t.tx.copies.readLost(ctx); err != nil {
		return err
	}
	owners = maps.Clone(owners)
	maps.DeleteFunc(owners, func(table string, _ guard.Owner) bool { return t.tx.copies.lostTargets[table] })
	return t.ledger.WriteOwners(ctx, owners)
}

func withLedger(ctx context.Context, config map[string]string, f func(*ledger) error) error {
	s, err := inspect(ctx, config)
	if err != nil {
		return err
	}
	defer func() { _ = s.db.Close() }()
	return f(newLedger(s))
}

// ReleaseTables implements contract.TableReleaser.
func (*task) ReleaseTables(ctx context.Context, config map[string]string) error {
	return withLedger(ctx, config, func(l *ledger) error { return follow.ReleaseTables(ctx, l, config) })
}

// RecordCutover implements contract.CutoverRecorder.
func (*task) RecordCutover(ctx context.Context, config map[string]string, step guard.OwnerState) error {
	claim := follow.ClaimantOf(config).Claim
	return withLedger(ctx, config, func(l *ledger) error {
		rows, err := l.query(ctx, "SELECT target FROM "+l.syntax.Quote(l.states)+" WHERE kpartition="+copyOwned+
			" AND connector="+l.syntax.TextLiteral(claim.Connector))
		if err != nil {
			return err
		}
		owners, err := l.ReadOwners(ctx, slices.Concat(rows...))
		if err != nil {
			return err
		}
		changed := map[string]guard.Owner{}
		for table, o := range owners {
			if next, allowed := o.CutOver(claim, step); allowed && next != o {
				changed[table] = next
			}
		}
		return l.WriteOwners(ctx, changed)
	})
}

// CutoverTokens implements contract.CutoverRecorder.
func (*task) CutoverTokens(
	ctx context.Context, config map[string]string, list []contract.CopiedTable,
) (tokens []string, err error) {
	err = withLedger(ctx, config, func(l *ledger) error {
		owners, err := l.ReadOwners(ctx, l.namesOf(list))
		for _, o := range owners {
			if o.HadCutover() && !slices.Contains(tokens, o.Token) {
				tokens = append(tokens, o.Token)
			}
		}
		return err
	})
	slices.Sort(tokens)
	return tokens, err
}

func (l *ledger) namesOf(list []contract.CopiedTable) (names []string) {
	for _, t := range list {
		names = append(names, l.syntax.Join(t.Schema, t.Name))
	}
	return names
}
