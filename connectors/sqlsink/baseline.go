package sqlsink

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/sqlsink/internal/migration"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
	"github.com/millrace/millrace/internal/verify/contract"
)

var _ contract.MigrationFollower = (*task)(nil)

// baselineStore implements cutover.BaselineStore with one row of the table of states for each
// pipeline. The row outlives a replaced connector.
type baselineStore struct {
	*ledger
	config map[string]string
}

type storedBaseline struct {
	Name   string `json:"baseline"`
	Packed []byte `json:"packed"`
}

func (b baselineStore) key() string {
	pipeline, _, _ := strings.Cut(b.config["name"], ".")
	return sqldb.ShortHash(pipeline)
}

// read returns nil if the cut-over has not stored the baseline yet.
func (b baselineStore) read(ctx context.Context) (*migration.Baseline, error) {
	if err := b.findSchema(ctx); err != nil {
		return nil, err
	}
	rows, err := b.query(ctx, "SELECT state FROM "+b.syntax.Quote(b.states)+
		" WHERE connector='/baseline' AND topic='' AND source='"+b.key()+"'")
	if len(rows) == 0 {
		return nil, err
	}
	var stored storedBaseline
	if err := json.Unmarshal([]byte(rows[0][0]), &stored); err != nil {
		return nil, fmt.Errorf("the row %s of table %s is damaged; delete it: %w", b.key(), b.states, err)
	}
	if stored.Name != b.config[contract.BaselineKey] {
		return nil, nil
	}
	return migration.Unpack(stored.Packed)
}

// Load implements cutover.BaselineStore.
func (b baselineStore) Load(ctx context.Context) (base *migration.Baseline, copies []migration.Copy, err error) {
	if base, err = b.read(ctx); err != nil {
		return nil, nil, err
	}
	rows, err := b.query(ctx, "SELECT state FROM "+b.syntax.Quote(b.states)+" WHERE kpartition="+copyOwned+
		" AND connector="+b.syntax.TextLiteral(b.config["name"]))
	for _, row := range rows {
		var c storedCopy
		if json.Unmarshal([]byte(row[0]), &c) == nil && (c.Dropped || !c.Naming.Aside) { // the sink reports a damaged row
			copies = append(copies, migration.Copy{
				ID: c.Connector + "/" + c.ID, Table: b.plainName(c.Target), Created: c.Created, Altered: c.Altered,
				Dropped: c.Dropped && c.Guard == follow.Guard{},
			})
		}
	}
	return base, copies, err
}

// Save implements cutover.BaselineStore.
func (b baselineStore) Save(ctx context.Context, base *migration.Baseline) error {
	exists, err := b.HasTable(ctx, b.states)
	if err == nil && !exists { // the sink has not started yet
		err = b.execute(ctx, statesDeclaration(b.syntax, b.states))
	}
	if err != nil {
		return err
	}
	text, _ := json.Marshal(storedBaseline{b.config[contract.BaselineKey], base.Pack()}) // text and bytes always encode
	row := fmt.Sprintf("('/baseline','','%s',-3,'',%s)", b.key(), b.syntax.TextLiteral(string(text)))
	return b.writeRows(ctx, []string{row})
}

// CheckMigrations implements contract.MigrationFollower.
func (*task) CheckMigrations(ctx context.Context, c contract.Copies) (bool, []connectors.Finding, error) {
	return cutoverOf(c).CheckMigrations(ctx)
}

// RecordBaseline implements contract.MigrationFollower.
func (*task) RecordBaseline(ctx context.Context, c contract.Copies) error {
	return cutoverOf(c).RecordBaseline(ctx)
}

// Unblock implements contract.MigrationFollower.
func (*task) Unblock(ctx context.Context, c contract.Copies, suspended []string,
) ([]string, []connectors.Finding, error) {
	policy, isSet := tables.PolicyOf(c.Config[Evolution])
	if isSet && !policy.Evolve && c.Config[contract.BaselineKey] == "" {
		return nil, nil, nil
	}
	c, err := ownCopies(ctx, c, false)
	if err != nil || len(c.Tables) == 0 {
		return nil, nil, err
	}
	done, refused, err := cutoverOf(c).Unblock(ctx, suspended)
	if len(done) > 0 {
		recordInherited(ctx, c)
	}
	return done, refused, err
}
