package oraclecdc

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sijms/go-ora/v2/network"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// What Oracle's documentation says of its log, and users of other connectors have met there. No
// Oracle database has judged these.

// ordersLog is a log of one transaction on SHOP.ORDERS, which has columns that are not captured,
// too.
func ordersLog(list ...redo) *script {
	s := &script{snapshotSCN: 100, step: 1000, catalog: []*catalogTable{{
		owner: "SHOP", name: "ORDERS", key: []string{"ID"}, logged: true, hidden: []string{"SECRET", "SYS_NC00005$"},
		columns: []catalogColumn{
			{"ID", "NUMBER", 0, 9, 0},
			{"V", "VARCHAR2", 50, -1, -1},
			{"C", "CLOB", 0, -1, -1},
			{"L", "LONG", 0, -1, -1},
			{"X", "extended VARCHAR2", 32767, -1, -1},
		},
	}}}
	for i, r := range list {
		r.scn, r.slot, r.seq, r.set, r.owner, r.table = uint64(101+i), "1.1", 7, fmt.Sprint(i), "SHOP", "ORDERS"
		s.log = append(s.log, r)
	}
	s.log = append(s.log, redo{scn: uint64(101 + len(list)), slot: "1.1", seq: 7, code: codeCommit, set: "end"})
	return s
}

func TestLogOfSpecialTables(t *testing.T) {
	t.Parallel()
	insert := func(id int, v string) string {
		return fmt.Sprintf(`insert into "SHOP"."ORDERS"("ID","V","C") values ('%d','%s',EMPTY_CLOB())`, id, v)
	}
	update := func(id int, set, more string) string {
		return fmt.Sprintf(`update "SHOP"."ORDERS" set %s where "ID" = '%d' and "V" = 'a'%s`, set, id, more)
	}
	for name, x := range map[string]struct {
		log  []redo
		want []string
	}{
		"an insert whose large object is beside the row, taken back": {[]redo{
			{code: codeInsert, rowid: noRow, sql: insert(1, "undone")},
			{code: codeDelete, rowid: "r1", rollback: true},
			{code: codeInsert, rowid: "r2", sql: insert(2, "stays")},
		}, []string{`create ID=2 V="stays"`}},
		"an insert whose large object is in the row, taken back": {[]redo{
			{code: codeInsert, rowid: noRow, sql: insert(1, "undone")},
			{code: codeUpdate, rowid: "r1", sql: update(1, `"C" = 'text'`, "")},
			{code: codeDelete, rowid: "r1", rollback: true},
			{code: codeInsert, rowid: "r2", sql: insert(2, "stays")},
		}, []string{`create ID=2 V="stays"`}},
		"the second of two taken back": {[]redo{
			{code: codeInsert, rowid: noRow, sql: insert(1, "stays")},
			{code: codeInsert, rowid: noRow, sql: insert(2, "undone")},
			{code: codeDelete, rowid: "r2", rollback: true},
		}, []string{`create ID=1 V="stays"`}},
		"an update of a large object alone, taken back": {[]redo{
			{code: codeUpdate, rowid: "r1", sql: update(1, `"V" = 'stays'`, "")},
			{code: codeUpdate, rowid: "r1"},
			{code: codeUpdate, rowid: "r1", rollback: true},
		}, []string{`update ID=1 V="stays"`}},
		"a delete taken back": {[]redo{
			{code: codeDelete, rowid: "r1", sql: `delete from "SHOP"."ORDERS" where "ID" = '1' and "V" = 'a'`},
			{code: codeInsert, rowid: "r1", rollback: true},
			{code: codeInsert, rowid: "r2", sql: insert(2, "stays")},
		}, []string{`create ID=2 V="stays"`}},
		"a table with a LONG, of which no statement can be run": {[]redo{
			{code: codeUpdate, rowid: "r1", status: 2, sql: update(1, `"V" = 'b'`, "")},
		}, []string{`update ID=1 V="b"`}},
		"columns that are invisible, or the server's own": {[]redo{
			{code: codeUpdate, rowid: "r1", sql: update(1, `"V" = 'b'`, ` and "SECRET" = 'x' and "SYS_NC00005$" = 'y'`)},
		}, []string{`update ID=1 V="b"`}},
		"text of more than 4,000 bytes, which is a large object": {[]redo{
			{code: codeInsert, rowid: "r1", sql: `insert into "SHOP"."ORDERS"("ID","V","X") values ('1','a',NULL)`},
		}, []string{`create ID=1 V="a"`}},
		"an update without a statement": {[]redo{
			{code: codeUpdate, rowid: "r1"},
			{code: codeInsert, rowid: "r2", sql: insert(2, "next")},
		}, []string{`create ID=2 V="next"`}},
	} {
		got := changes(poll(t, ordersLog(x.log...), nil, len(x.want), keySnapshotMode, "no_data"))
		if !slices.Equal(got, x.want) {
			t.Errorf("%s: %q, want %q", name, got, x.want)
		}
	}
}

// LogMiner is silent about tables where a name is long. That is said before their rows are read.
func TestLongNames(t *testing.T) {
	t.Parallel()
	long := strings.Repeat("N", nameMax+1)
	column := []catalogColumn{{"ID", "NUMBER", 0, 9, 0}}
	for what, c := range map[string]*catalogTable{
		"owner":  {owner: long, name: "T", columns: column},
		"table":  {owner: "SHOP", name: long, columns: column},
		"column": {owner: "SHOP", name: "T", columns: []catalogColumn{{long, "NUMBER", 0, 9, 0}}},
	} {
		if _, err := settingsOf(t).build(c); err == nil || !strings.Contains(err.Error(), keyTableExclude) {
			t.Errorf("%s: %v", what, err)
		}
	}
	fits := &catalogTable{owner: "SHOP", name: long[1:], columns: column, hidden: []string{long}}
	if _, err := settingsOf(t).build(fits); err != nil {
		t.Errorf("a name of %d characters: %v", nameMax, err)
	}
	unseen := &catalogTable{owner: "SHOP", name: "T", columns: column, hidden: []string{"H"}, key: []string{"H"}}
	if _, err := settingsOf(t).build(unseen); err == nil {
		t.Error("an invisible key is taken for another column")
	}
}

// Which errors end by themselves, and what is to be done of others.
func TestErrors(t *testing.T) {
	t.Parallel()
	o := &oracle{set: settingsOf(t)}
	for _, n := range []int{310, 604, 1333, 1343, 1371, 12514, 12543, 3113} {
		if err := o.explain(network.NewOracleError(n)); !connectors.IsRetriable(err) {
			t.Errorf("%v is taken for one that lasts", err)
		}
	}
	for n, says := range map[int]string{1466: "new snapshot", 1017: "refuses the login", 12505: keyService} {
		if err := o.explain(network.NewOracleError(n)); connectors.IsRetriable(err) || !strings.Contains(err.Error(), says) {
			t.Errorf("ORA-%05d: %v", n, err)
		}
	}
}

// A listener that answers as Oracle's does before the instance has registered: the task tries
// again.
func TestListenerWithoutService(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	t.Cleanup(func() { _ = l.Close(); <-done })
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = c.Read(make([]byte, 4096))
			const refusal = "(DESCRIPTION=(TMP=)(VSNNUM=318767104)(ERR=12514)(ERROR_STACK=(ERROR=(CODE=12514)(EMFI=4))))"
			p := make([]byte, 12, 12+len(refusal))
			binary.BigEndian.PutUint16(p, uint16(cap(p)))
			p[4] = 4 // refuse
			binary.BigEndian.PutUint16(p[10:], uint16(len(refusal)))
			_, _ = c.Write(append(p, refusal...))
			_, _ = c.Read(make([]byte, 1)) // until the client has read it
			_ = c.Close()
		}
	}()
	s := settingsOf(t)
	s.host, s.port = "127.0.0.1", l.Addr().(*net.TCPAddr).Port
	ctx, cancel := testkit.Context(t, 20*time.Second)
	defer cancel()
	_, err = connect(ctx, s)
	if !connectors.IsRetriable(err) || !strings.Contains(err.Error(), `does not know the service "ORCL"`) {
		t.Errorf("%v", err)
	}
}

// sessions answers the queries of a database's sessions, by what they contain.
type sessions struct {
	opened  int
	answers []map[string][][]driver.Value // of each session
}

type session struct{ answers map[string][][]driver.Value }

func (s *sessions) Driver() driver.Driver { return nil }
func (s *sessions) Connect(context.Context) (driver.Conn, error) {
	s.opened++
	return session{s.answers[s.opened-1]}, nil
}

func (session) Prepare(string) (driver.Stmt, error) { return nil, errors.ErrUnsupported }
func (session) Begin() (driver.Tx, error)           { return nil, errors.ErrUnsupported }
func (session) Close() error                        { return nil }

func (s session) QueryContext(_ context.Context, q string, _ []driver.NamedValue) (driver.Rows, error) {
	for part, rows := range s.answers {
		if strings.Contains(q, part) {
			return &answer{rows: rows}, nil
		}
	}
	return nil, fmt.Errorf("no answer to %s", q)
}

type answer struct{ rows [][]driver.Value }

func (a *answer) Columns() []string { return make([]string, len(a.rows[0])) }
func (a *answer) Close() error      { return nil }
func (a *answer) Next(to []driver.Value) error {
	if len(a.rows) == 0 {
		return io.EOF
	}
	copy(to, a.rows[0])
	a.rows = a.rows[1:]
	return nil
}

// The root does not see the transactions of a pluggable database, and a server's clock goes by
// another time in summer.
func TestSessions(t *testing.T) {
	t.Parallel()
	const transactions, clock = "V$TRANSACTION", "CURRENT_SCN"
	for name, x := range map[string]struct {
		root, plugged driver.Value
		want          uint64
	}{
		"in the pluggable database": {nil, "95", 95}, "in the root": {"90", nil, 90},
		"in both": {"97", "95", 95}, "none": {nil, nil, 0},
	} {
		root := map[string][][]driver.Value{transactions: {{x.root}}, clock: {{"100", "+01:00"}}}
		pool := sql.OpenDB(&sessions{answers: []map[string][][]driver.Value{root, {transactions: {{x.plugged}}}}})
		o := &oracle{set: settingsOf(t), pool: pool}
		for _, c := range []**sql.Conn{&o.log, &o.data} {
			var err error
			if *c, err = pool.Conn(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		if n, err := o.oldest(t.Context()); n != x.want || err != nil {
			t.Errorf("%s: the oldest began at %d, want %d: %v", name, n, x.want, err)
		}
		for zone, want := range map[string]int64{"+01:00": 9, "+02:00": 8} {
			root[clock] = [][]driver.Value{{"100", zone}}
			if _, err := o.now(t.Context()); err != nil {
				t.Fatal(err)
			}
			row := make([]sql.NullString, 14)
			for i, text := range map[int]string{0: "1", 2: "1", 3: "7", 13: "1970-01-01 10:00:00"} {
				row[i] = sql.NullString{String: text, Valid: true}
			}
			if r, err := o.redo(row); err != nil || r.ms != want*3600_000 {
				t.Errorf("10:00 at %s is %v: %v", zone, r, err)
			}
		}
		o.close()
	}
}
