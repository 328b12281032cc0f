package sqlsink

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

var _ connectors.Cleaner = (*task)(nil)

// Clean implements connectors.Cleaner. It removes the connector's offsets and side tables. The record of each copy
// stays without an owner, so that a later connector can adopt the table.
func (*task) Clean(ctx context.Context, config map[string]string) error {
	if config["name"] == "" {
		return errors.New("the config lacks the sink's name")
	}
	t, err := inspect(ctx, config)
	if err != nil {
		return err
	}
	defer func() { _ = t.db.Close() }()
	own := " WHERE connector=" + t.dialect.TextLiteral(t.tc.Connector)
	states, err := t.db.Texts(ctx, "SELECT state FROM "+t.dialect.Quote(t.statesTable())+own)
	if err != nil && t.db.Judge(err) != sqldb.Outdated { // a missing table has nothing to remove
		return t.failure("read "+t.statesTable(), err)
	}
	var statements []string
	for _, row := range states {
		if c := (&copyDetails{}); json.Unmarshal([]byte(row[0]), c) == nil && c.ID != "" {
			statements = append(statements, "DROP TABLE IF EXISTS "+t.dialect.Quote(t.sideTableOf(c)))
		} else if p := (&position{}); json.Unmarshal([]byte(row[0]), p) == nil && (p.Phase == begun || p.Phase == ended) {
			statements = append(statements, "DROP TABLE IF EXISTS "+t.dialect.Quote(p.Marks))
		}
	}
	positions := t.dialect.Quote(t.statesTable())
	statements = append(statements,
		"DELETE FROM "+positions+" WHERE connector LIKE '/cleaned/%' AND kpartition="+copyLost,
		"UPDATE "+positions+" SET connector='/cleaned/"+rand.Text()+"'"+own+" AND kpartition="+copyOwned)
	for _, table := range []string{t.statesTable(), t.v.String(OffsetsTable)} {
		statements = append(statements, "DELETE FROM "+t.dialect.Quote(table)+own)
	}
	for _, statement := range statements {
		if err := t.db.Define(ctx, statement); err != nil && t.db.Judge(err) != sqldb.Outdated {
			return t.failure("remove the sink's state", err)
		}
	}
	return nil
}
