package oraclecdc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// database is what the miner needs of Oracle.
type database interface {
	// now returns the current SCN.
	now(ctx context.Context) (uint64, error)
	// redoCounters returns a text that changes when the server makes or writes redo, or "" if unknown.
	redoCounters(ctx context.Context) string
	// oldest returns the SCN at which the oldest transaction that is open began; 0: none is.
	oldest(ctx context.Context) (uint64, error)
	// tables returns the tables that the settings capture.
	tables(ctx context.Context) ([]*catalogTable, error)
	// scan reads the captured columns of rows as of an SCN, as text: of a table that is ordered at most limit rows behind the key after, else all.
	scan(ctx context.Context, t *table, scn uint64, after []string, limit int, row func([]literal) error) error
	// mine reads the log from an SCN on, to where it is now or to some place before: changes of the tables, and all ends of transactions.
	mine(ctx context.Context, from uint64, tables []*table, row func(*redo) error) error
	close()
}

// redo is a row of V$LOGMNR_CONTENTS.
type redo struct {
	scn uint64
	// slot is the transaction's place in its undo segment, which no other open transaction of the database has; seq tells those apart that had it one after the other. It is
	// unknownSeq where LogMiner began to read within the transaction.
	slot string
	seq  uint64
	code int
	// set names the record in the log: RS_ID and SSN.
	set                      string
	more                     bool // the statement goes on in the next row (CSF)
	rollback                 bool
	owner, table, rowid, sql string
	status                   int
	info                     string
	ms                       int64
}

// unknownSeq is what LogMiner shows for a sequence number that it does not know.
const unknownSeq = 1<<32 - 1

// Codes of operations.
const (
	codeInsert      = 1
	codeDelete      = 2
	codeUpdate      = 3
	codeDDL         = 5
	codeCommit      = 7
	codeGap         = 34
	codeRollback    = 36
	codeUnsupported = 255
)

// miner does a task's work; one goroutine runs it.
type miner struct {
	set    *settings
	db     database
	log    *slog.Logger
	report func(map[string]string)
	out    chan *connectors.Batch
	// drainAsked belongs to the task.
	drainAsked *atomic.Bool

	pos    position
	tables map[string]*table
	buf    buffer
	// last is the highest SCN that was read, and seen the records of the log that have it: the next look begins there, for more may come with that SCN.
	last uint64
	seen map[string]bool
	sql  strings.Builder // of a statement that goes on

	// transaction is the ID of the transaction that is being written to a stream topic, or "". within
	// is true if the last batch has ended inside one.
	transaction string
	within      bool

	batch *cdc.Batch
	// sent is when an offset was last handed on: where nothing is captured it moves on all the same, so that the log may go.
	sent time.Time
	rows int64
}

// idle is how long the offset may stay where it is.
const idle = 10 * time.Second

var errReload = errors.New("the table definitions have changed")

func (m *miner) run(ctx context.Context) error {
	m.sent = time.Now()
	if err := m.load(ctx); err != nil {
		return err
	}
	if m.pos.snapshot {
		if err := m.snapshot(ctx); err != nil {
			return err
		}
		if err := m.answerDrain(ctx, m.drainAsked.Swap(false)); err != nil { // a load ends with the snapshot
			return err
		}
	}
	if m.set.snapshotMode == cdc.InitialOnly {
		return cdc.ErrComplete
	}
	m.last = m.pos.scn
	defer m.buf.close()
	var gate redoGate
	for draining := false; ; {
		draining = m.drainAsked.Swap(false) || draining
		var err error
		if gate.admit(time.Now(), m.db.redoCounters(ctx)) || draining {
			err = m.look(ctx)
		}
		if errors.Is(err, errReload) { // the rest of the log is read anew, with the new tables
			gate = redoGate{}
			if err = m.load(ctx); err == nil {
				continue
			}
		}
		if err == nil {
			err = m.answerDrain(ctx, draining)
		}
		if draining = false; err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(m.set.sleep):
		}
	}
}

// look reads what the log has.
func (m *miner) look(ctx context.Context) error {
	m.sql.Reset()
	captured := make([]*table, 0, len(m.tables))
	for _, t := range m.tables {
		captured = append(captured, t)
	}
	slices.SortFunc(captured, func(a, b *table) int { return strings.Compare(a.id(), b.id()) })
	err := m.db.mine(ctx, m.last, captured, func(r *redo) error { return m.take(ctx, r) })
	if err != nil && !errors.Is(err, errReload) {
		return err
	}
	if m.batch != nil || time.Since(m.sent) > idle {
		if serr := m.send(ctx, m.place()); serr != nil {
			return serr
		}
	}
	return err
}

// load reads the tables from the catalogue.
func (m *miner) load(ctx context.Context) error {
	list, err := m.db.tables(ctx)
	if err != nil {
		return err
	}
	old := m.tables
	m.tables = map[string]*table{}
	for _, c := range list {
		t, err := m.set.build(c)
		if err != nil {
			return err
		}
		if !c.logged && old[t.id()] == nil {
			m.log.Warn("updates and deletes will lack columns, because the server does not log them", "table", t.id(), "run", "ALTER TABLE "+quote(t.owner)+"."+quote(t.name)+" ADD SUPPLEMENTAL LOG DATA (ALL) COLUMNS")
		}
		if len(t.left) > 0 && (old[t.id()] == nil || !slices.Equal(old[t.id()].left, t.left)) {
			m.log.Warn("the connector omits columns, because LogMiner does not show their values", "table", t.id(), "columns", strings.Join(t.left, ", "))
		}
		m.tables[t.id()] = t
	}
	return nil
}

// take handles a row of the log.
func (m *miner) take(ctx context.Context, r *redo) error {
	id := r.set + "\x00" + strconv.Itoa(r.code) + "\x00" + r.rowid
	if r.scn == m.last && m.seen[id] {
		return nil // the look before had it
	}
	if r.more {
		m.sql.WriteString(r.sql)
		return nil
	}
	if m.sql.Len() > 0 {
		m.sql.WriteString(r.sql)
		r.sql = m.sql.String()
		m.sql.Reset()
	}
	if r.scn > m.last || m.seen == nil {
		m.last, m.seen = r.scn, map[string]bool{}
	}
	if r.scn == m.last {
		m.seen[id] = true
	}
	where := func() string { return fmt.Sprintf("table %s.%s at SCN %d", r.owner, r.table, r.scn) }
	switch r.code {
	case codeInsert, codeDelete, codeUpdate:
		t := m.tables[r.owner+"."+r.table]
		if t == nil {
			return nil
		}
		// Where a table has a LONG or the like, no statement can be run as it stands, and the other
		// columns are right in it.
		if r.status != 0 && !r.rollback && len(t.left) == 0 {
			return needsSnapshot(fmt.Errorf("%s: LogMiner cannot show the change as a statement (%s), because the table "+
				"was altered later, or was created while Millrace read the log", where(), r.info))
		}
		e := &entry{scn: r.scn, code: r.code, table: t.id(), rowid: r.rowid, rollback: r.rollback, sql: r.sql}
		return m.buf.add(r.slot, r.seq, e)
	case codeCommit:
		t := m.buf.take(r.slot, r.seq)
		if t == nil {
			return nil
		}
		defer t.close()
		if m.pos.delivered(r.slot, r.scn) {
			return nil
		}
		return m.deliver(ctx, t, r)
	case codeRollback:
		if t := m.buf.take(r.slot, r.seq); t != nil {
			t.close()
		}
	case codeDDL:
		if m.tables[r.owner+"."+r.table] != nil && isTruncation(r.sql) && !m.set.skip[record.OpTruncate] {
			return needsSnapshot(configdef.Errorf("%s was truncated, and the log does not name the removed rows: "+
				"empty the copies, or set %s to let them keep these rows", where(),
				configdef.Ref(keySkipped+"=t")))
		}
		if m.tables[r.owner+"."+r.table] != nil || r.table != "" && m.set.reads(r.owner, r.table) {
			m.log.Info("a captured table has changed", "table", r.owner+"."+r.table, "scn", r.scn)
			return errReload
		}
	case codeGap:
		return needsSnapshot(fmt.Errorf("the log has a gap at SCN %d (%s): changes are missing", r.scn, r.info))
	case codeUnsupported:
		if m.tables[r.owner+"."+r.table] != nil {
			return configdef.Errorf("%s: LogMiner does not support the change (%s): leave the table out (%s)", where(),
				r.info, configdef.Ref(keyTableExclude))
		}
	}
	return nil
}

// isTruncation reports whether a DDL statement empties a table or one of its partitions.
func isTruncation(sql string) bool {
	words := strings.Fields(strings.ToUpper(sql))
	at := slices.Index(words, "TRUNCATE")
	return at >= 0 && at+1 < len(words) && slices.Contains([]string{"TABLE", "PARTITION", "SUBPARTITION"}, words[at+1])
}

// deliver writes a transaction.
func (m *miner) deliver(ctx context.Context, t *txn, commit *redo) error {
	part := commit.transaction()
	if m.set.shape.Stream {
		m.transaction = part
	}
	skip := int64(0)
	if m.pos.part == part {
		skip = m.pos.rows
	}
	err := t.each(func(n int64, e *entry) error {
		if n < skip {
			return nil
		}
		if err := m.change(e, commit); err != nil {
			m.unreadable(e, commit, fmt.Errorf("table %s at SCN %d: %w", e.table, e.scn, err))
		}
		if m.batch == nil || len(m.batch.Records) < m.set.batchRows && m.batch.Size < batchBytes {
			return nil
		}
		p := m.place()
		p.scn, p.part, p.rows = min(p.scn, t.start), part, n+1
		return m.send(ctx, p)
	})
	m.transaction = ""
	if err != nil {
		return err
	}
	m.pos.finish(commit.slot, commit.scn)
	if m.within { // the sinks wait for the end
		return m.send(ctx, m.place())
	}
	return nil
}

// unreadable hands a change that can't be told to errors.tolerance (I5).
func (m *miner) unreadable(e *entry, commit *redo, err error) {
	b := m.into()
	b.Size += len(e.sql)
	b.Records = append(b.Records, record.Record{Topic: m.tables[e.table].topic, Partition: record.AnyPartition, TimestampMS: commit.ms, Value: &record.Unreadable{Text: []byte(e.sql), Err: err}})
}

// batchBytes bounds a batch beside the number of its rows.
const batchBytes = 1 << 20

// place is the position between two transactions.
func (m *miner) place() position {
	m.pos.scn = m.buf.oldest(m.last)
	return m.pos
}

// send hands the batch on, with the place behind it.
func (m *miner) send(ctx context.Context, p position) error {
	b := m.batch
	if b == nil {
		b = cdc.NewBatch()
	}
	m.batch, m.sent, m.within = nil, time.Now(), m.transaction != ""
	m.rows += int64(len(b.Records))
	if m.report != nil {
		phase := "streaming"
		if p.snapshot {
			phase = "snapshot"
		}
		m.report(map[string]string{"phase": phase, "scn": strconv.FormatUint(p.scn, 10), "rows": strconv.FormatInt(m.rows, 10), "open.transactions": strconv.Itoa(len(m.buf.open))})
	}
	offset := connectors.Offset{Partition: m.set.partition(), Position: p.encode()}
	select {
	case m.out <- &connectors.Batch{Records: b.Records, Offset: offset, Within: m.within, Release: b.Release}:
		return nil
	case <-ctx.Done():
		b.Release()
		return ctx.Err()
	}
}

// change adds the records of a change to the batch.
func (m *miner) change(e *entry, commit *redo) error {
	t := m.tables[e.table]
	if t == nil {
		return nil // dropped, or not captured any more
	}
	if e.sql == "" && e.code == codeUpdate {
		return nil // it changed nothing that LogMiner has a value of
	}
	st, err := parseRedo(e.sql)
	if err != nil {
		return err // without the statement, which holds the row's values
	}
	if m.set.context.Is(t.owner, t.name) && st.op != record.OpDelete {
		if err := m.addContext(t, st.where, st.set); err != nil {
			return err
		}
	}
	if m.set.skip[st.op] || m.set.isOnlyContext(t) {
		return nil
	}
	noValues := needsSnapshot(fmt.Errorf("the log does not identify the row: run ALTER TABLE %s.%s ADD SUPPLEMENTAL "+
		"LOG DATA (ALL) COLUMNS", quote(t.owner), quote(t.name)))
	if st.withoutValues {
		return noValues
	}
	b := m.into()
	src := &record.Source{TimeMS: commit.ms, Pos: e.scn, CommitPos: commit.scn, TxnID: m.transaction}
	b.Size += cdc.EventBytes + 2*len(t.Columns)*cdc.DatumBytes
	before := record.Row(b.Datums.Take(len(t.Columns)))
	if st.op == record.OpCreate {
		for i := range before {
			before[i] = record.Null() // a column that was added since has no value in the log
		}
		if err := t.fill(before, st.set, b); err != nil {
			return err
		}
		b.Add(t.topic, t.Table, record.OpCreate, nil, before, src)
		return nil
	}
	if err := t.fill(before, st.where, b); err != nil {
		return err
	}
	if slices.ContainsFunc(t.RecordKey(), func(at int) bool { return before[at].Kind == record.KindAbsent }) {
		return noValues
	}
	if st.op == record.OpDelete {
		m.remove(t, before, src, nil)
		return nil
	}
	after := record.Row(b.Datums.Take(len(t.Columns)))
	copy(after, before)
	if err := t.fill(after, st.set, b); err != nil {
		return err
	}
	moved := slices.ContainsFunc(t.RecordKey(), func(at int) bool { return !before[at].Equal(after[at]) })
	switch {
	case m.set.shape.SkipUnchanged && slices.EqualFunc(before, after, record.Datum.Equal):
	case moved && !m.set.shape.UpdateKeys: // I4: the old key's partition learns that the row is gone, the new key's that it has come
		var oldKey, newKey []record.Header
		if m.set.shape.Headers {
			oldKey = []record.Header{{Key: "__debezium.oldkey", Row: &record.KeyRow{Table: t.Table, Row: before}}}
			newKey = []record.Header{{Key: "__debezium.newkey", Row: &record.KeyRow{Table: t.Table, Row: after}}}
		}
		m.remove(t, before, src, newKey)
		b.Add(t.topic, t.Table, record.OpCreate, nil, after, src).Headers = oldKey
	default:
		b.Add(t.topic, t.Table, record.OpUpdate, before, after, src)
	}
	return nil
}

func (m *miner) into() *cdc.Batch {
	if m.batch == nil {
		m.batch = cdc.NewBatch()
	}
	return m.batch
}

func (m *miner) remove(t *table, row record.Row, src *record.Source, headers []record.Header) {
	b := m.into()
	b.Add(t.topic, t.Table, record.OpDelete, row, nil, src).Headers = headers
	if m.set.tombstones {
		b.Records = append(b.Records, record.Record{Topic: t.topic, Partition: record.AnyPartition, Key: b.Key(t.Table, row), TimestampMS: src.TimeMS, Headers: headers})
	}
}

// snapshot reads the tables as of pos.commit.
func (m *miner) snapshot(ctx context.Context) error {
	ids := make([]string, 0, len(m.tables))
	for id := range m.tables {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	for _, id := range ids {
		if slices.Contains(m.pos.tables, id) || m.set.isOnlyContext(m.tables[id]) {
			continue
		}
		if err := m.readTable(ctx, m.tables[id]); err != nil {
			return fmt.Errorf("cannot read table %s as of SCN %d: %w", id, m.pos.commit, err)
		}
		m.pos.tables, m.pos.table, m.pos.after = append(slices.Clone(m.pos.tables), id), "", nil
		if err := m.send(ctx, m.pos); err != nil {
			return err
		}
	}
	m.pos.snapshot, m.pos.tables = false, nil
	m.log.Info("initial snapshot is complete", "tables", len(ids), "rows", m.rows, "scn", m.pos.commit)
	return m.send(ctx, m.pos)
}

func (m *miner) readTable(ctx context.Context, t *table) error {
	ordered := t.ordered()
	src := &record.Source{TimeMS: time.Now().UnixMilli(), Pos: m.pos.commit, CommitPos: m.pos.commit, Snapshot: true}
	if m.pos.table != t.id() {
		m.pos.table, m.pos.after = t.id(), nil
	}
	for {
		n := 0
		after := m.pos.after
		err := m.db.scan(ctx, t, m.pos.commit, after, m.set.fetch, func(values []literal) error {
			b := m.into()
			row := record.Row(b.Datums.Take(len(t.Columns)))
			b.Size += cdc.EventBytes + len(t.Columns)*cdc.DatumBytes
			for i := range row {
				d, err := datum(&t.Columns[i], values[i], b)
				if err != nil {
					return fmt.Errorf("column %s: %w", t.Columns[i].Name, err)
				}
				if r := t.rules[i]; r != nil {
					d = r.Apply(d, b)
				}
				row[i] = d
				b.Size += len(d.B)
			}
			b.Add(t.topic, t.Table, record.OpRead, nil, row, src)
			if n++; ordered {
				after = make([]string, len(t.Key))
				for i, at := range t.Key {
					after[i] = values[at].text
				}
				m.pos.after = after
			}
			if len(b.Records) < m.set.batchRows && b.Size < batchBytes {
				return nil
			}
			return m.send(ctx, m.pos)
		})
		if err != nil || !ordered || n < m.set.fetch {
			return err
		}
	}
}
