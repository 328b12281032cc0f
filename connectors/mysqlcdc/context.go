package mysqlcdc

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// decodes reports whether the stream needs the columns of a table.
func (f filter) decodes(id tableID) bool { return f.table(id) || f.Context.Is(id.db, id.name) }

// emitContexts emits the new rows of an event of the context table. It also does so for the delivered
// part of a transaction, so that the contexts keep their numbers after a restart.
func (s *stream) emitContexts(ctx context.Context, sh *shape, body *rowsBody) error {
	if body.op == record.OpDelete {
		return nil
	}
	if len(s.batch.Records) >= s.set.BatchRows || s.batch.Size >= batchBytes {
		if err := s.Flush(ctx, false); err != nil {
			return err
		}
	}
	add := func(e *connectors.ContextEvent) {
		e.Transaction, e.Number = s.txnID(), s.undo.contexts
		s.undo.contexts++
		s.batch.AddContext(e)
	}
	if sh.table == nil || len(body.rows) == 0 { // the columns are unknown, or the log has none
		add(&connectors.ContextEvent{Text: []byte("{}"), Partial: true})
		return nil
	}
	if len(body.present) != (len(sh.codecs)+7)/8 {
		return s.errColumnCount(sh)
	}
	s.batch.Size += len(body.rows)
	for data := body.rows; len(data) > 0; {
		row, size, err := s.decodeNewRow(sh, body, data)
		if err != nil {
			return fmt.Errorf("cannot read the row of the context table after %s: %w", s.read, err)
		}
		add(&connectors.ContextEvent{Table: sh.table, Row: row})
		data = data[size:]
	}
	return nil
}

// decodeNewRow returns the row after the first insert or update in data, and that change's size.
func (s *stream) decodeNewRow(sh *shape, body *rowsBody, data []byte) (record.Row, int, error) {
	row, first, err := sh.decodeRow(data, body.before, s.batch)
	second := 0
	switch {
	case err != nil:
	case first == 0:
		err = errShort
	case body.partial:
		row, second, err = sh.changed(data[:first], data[first:], body, s.batch)
	case body.op == record.OpUpdate:
		row, second, err = sh.decodeRow(data[first:], body.present, s.batch)
	}
	return row, first + second, err
}

// revokeContexts revokes the transaction's contexts from a number on.
func (s *stream) revokeContexts(from int) {
	for n := from; n < s.undo.contexts; n++ {
		s.batch.AddContext(&connectors.ContextEvent{Kind: connectors.ContextRevoked, Transaction: s.txnID(), Number: n})
	}
}

// abandonContext stops the worker's wait for the rest of the transaction.
func (s *stream) abandonContext() {
	if s.set.filter.Context.Name != "" {
		s.batch.AddContext(&connectors.ContextEvent{Kind: connectors.ContextAbandoned, Transaction: s.txnID()})
	}
}

// checkContext returns the columns of the context table, and the reasons why it gives no contexts.
func (s *settings) checkContext(ctx context.Context, c *conn) (columns []string, _ []connectors.Finding, _ error) {
	t := s.filter.Context
	if t.Name == "" {
		return nil, nil, nil
	}
	named := " WHERE table_schema=" + quoteText(t.Space) + " AND table_name=" + quoteText(t.Name)
	table, err := c.one(ctx, "SELECT table_schema, table_name, engine, transactions FROM information_schema.tables "+
		"JOIN information_schema.engines USING (engine)"+named+" AND table_type='BASE TABLE'")
	switch {
	case err != nil:
		return nil, nil, err
	case len(table) == 0 || !t.Is(table[0], table[1]):
		return nil, t.Missing(), nil
	case table[3] != "YES":
		return nil, t.Unusable("has the engine "+table[2]+", whose rows are logged outside their transaction",
			"run ALTER TABLE "+tableID{t.Space, t.Name}.quoted()+" ENGINE=InnoDB"), nil
	}
	rows, err := c.query(ctx, "SELECT column_name FROM information_schema.columns"+named)
	for _, r := range rows {
		columns = append(columns, r[0])
	}
	return columns, nil, err
}
