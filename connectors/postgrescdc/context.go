package postgrescdc

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// messagesSince is the first major version whose pgoutput sends logical messages.
const messagesSince = 14

var contextPrefixKey = configdef.Key{
	Name: connectors.ContextPrefixKey, Type: configdef.String, Default: "", Group: cdc.GroupEvents,
	Rows: configdef.RowsStay,
	Doc: "Prefix of the transactional messages of pg_logical_emit_message whose JSON object becomes the header " +
		"millrace.context of the transaction's changes. It needs PostgreSQL 14, and has no effect without stream.topic.",
}

func (s *settings) isContext(id tableID) bool { return s.filter.Context.Is(id.schema, id.name) }

// isOnlyContext reports whether the connector needs a table's changes, but delivers none of its rows.
func (s *settings) isOnlyContext(id tableID) bool { return s.isContext(id) && !s.filter.table(id) }

// messagesOption returns the option of START_REPLICATION that asks for logical messages, or "".
func (s *settings) messagesOption(c *conn) string {
	if s.contextPrefix == "" || c.major() < messagesSince {
		return ""
	}
	return ", messages 'true'"
}

func (s *stream) txnID() string { return strconv.FormatUint(uint64(s.txn.xid), 10) }

// logicalMsg is a message of pg_logical_emit_message.
type logicalMsg struct {
	transactional bool
	prefix        string
	content       []byte
}

func parseLogical(body []byte) (m logicalMsg, _ error) {
	c := cursor{b: body}
	m.transactional = c.u8()&1 != 0
	c.u64() // its LSN
	m.prefix = c.text()
	m.content = c.take(int(c.u32()))
	return m, c.end()
}

// contextMessage emits a message with the context's prefix. Messages do not count as changes in a
// position, so that it stays valid when the prefix is set or removed.
func (s *stream) contextMessage(ctx context.Context, at lsn, body []byte) error {
	if s.set.contextPrefix == "" {
		return nil
	}
	m, err := parseLogical(body)
	if err != nil || m.prefix != s.set.contextPrefix {
		return err
	}
	if s.partial() && at <= s.skip.change { // a message has the LSN of its end, and a change that of its start
		return nil
	}
	e := &connectors.ContextEvent{Text: s.batch.CopyBytes(m.content)}
	if m.transactional {
		e.Transaction = s.txnID()
	}
	s.batch.AddContext(e)
	if s.batch.Size >= batchBytes {
		return s.Flush(ctx, false)
	}
	return nil
}

// contextRow emits the new row that parseRow has read from the context table.
func (s *stream) contextRow(sh *shape) error {
	m, logged := &s.row, len(sh.columns)-sh.computed
	if len(m.new) != logged || m.old != nil && len(m.old) != logged {
		return fmt.Errorf("a row of the context table %s does not have %d values", sh.id, logged)
	}
	row, err := sh.decode(m.new, m.old, false, s.batch)
	if err != nil {
		return err
	}
	for _, generated := range sh.columns[logged:] { // the log never has them
		if generated.out >= 0 {
			row = row[:len(row)-1]
		}
	}
	s.batch.AddContext(&connectors.ContextEvent{Transaction: s.txnID(), Table: sh.table, Row: row})
	return nil
}

// contextFindings returns the reasons why the server gives no contexts. The checks of captured tables
// cover the context table's privileges and publication.
func (s *settings) contextFindings(info *serverInfo) []connectors.Finding {
	if s.contextPrefix != "" && info.version/10000 < messagesSince {
		return []connectors.Finding{{
			Code: connectors.CodeNoContext, Fix: "use context.table instead of context.prefix",
			Message: fmt.Sprintf("PostgreSQL sends the messages of pg_logical_emit_message only from version %d, so "+
				"changes get no context", messagesSince),
		}}
	}
	t := s.filter.Context
	if t.Name == "" {
		return nil
	}
	tables := s.wanted(info)
	switch at := slices.IndexFunc(tables, func(f found) bool { return s.isContext(f.id) }); {
	case at < 0:
		return t.Missing()
	case tables[at].unlogged:
		return t.Unusable("is unlogged", "run ALTER TABLE "+tables[at].id.quoted()+" SET LOGGED")
	}
	return nil
}

// contextColumns returns the columns of the context table, or nil.
func (c *conn) contextColumns(ctx context.Context, info *serverInfo) (columns []string, _ error) {
	at := slices.IndexFunc(info.tables, func(f found) bool { return c.set.isContext(f.id) })
	if at < 0 {
		return nil, nil
	}
	rows, err := c.query(ctx, fmt.Sprintf(
		"SELECT attname FROM pg_attribute WHERE attrelid=%d AND attnum>0 AND NOT attisdropped", info.tables[at].oid))
	for _, r := range rows {
		columns = append(columns, r[0])
	}
	return columns, err
}
