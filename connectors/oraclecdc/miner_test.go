package oraclecdc

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// script is a database with a log that is recorded, and shown in steps as if it were being written.
type script struct {
	catalog []*catalogTable
	rows    [][]literal // of SHOP.ORDERS as of the snapshot
	log     []redo
	// step is how many rows of the log each look shows more of.
	step, shown int
	snapshotSCN uint64
	open        uint64
	err         error
}

func (s *script) now(context.Context) (uint64, error)    { return s.snapshotSCN, nil }
func (s *script) oldest(context.Context) (uint64, error) { return s.open, nil }
func (s *script) redoCounters(context.Context) string    { return "" }
func (s *script) close()                                 {}
func (s *script) tables(context.Context) ([]*catalogTable, error) {
	return s.catalog, nil
}

func (s *script) scan(_ context.Context, _ *table, scn uint64, after []string, limit int, row func([]literal) error) error {
	if scn != s.snapshotSCN {
		return fmt.Errorf("as of SCN %d", scn)
	}
	from := 0
	if len(after) > 0 {
		from = 1 + slices.IndexFunc(s.rows, func(r []literal) bool { return r[0].text == after[0] })
	}
	for _, r := range s.rows[from:min(len(s.rows), from+limit)] {
		if err := row(r); err != nil {
			return err
		}
	}
	return nil
}

func (s *script) mine(_ context.Context, from uint64, _ []*table, row func(*redo) error) error {
	if s.err != nil {
		return s.err
	}
	s.shown = min(s.shown+s.step, len(s.log))
	for _, r := range s.log[:s.shown] {
		if r.scn >= from {
			if err := row(&r); err != nil {
				return err
			}
		}
	}
	return nil
}

func shopScript() *script {
	insert := func(id int, v string) string {
		return fmt.Sprintf(`insert into "SHOP"."ORDERS"("ID","V") values ('%d','%s')`, id, v)
	}
	update := func(id int, from, to string) string {
		return fmt.Sprintf(`update "SHOP"."ORDERS" set "V" = '%s' where "ID" = '%d' and "V" = '%s'`, to, id, from)
	}
	s := &script{snapshotSCN: 100, open: 95, step: 1000, catalog: []*catalogTable{{owner: "SHOP", name: "ORDERS", key: []string{"ID"}, logged: true, columns: []catalogColumn{{"ID", "NUMBER", 0, 9, 0}, {"V", "VARCHAR2", 5000, -1, -1}}}}}
	for i := 1; i <= 5; i++ {
		s.rows = append(s.rows, []literal{{text: fmt.Sprint(i)}, {text: "old"}})
	}
	add := func(scn uint64, slot string, code int, sql string, more ...func(*redo)) {
		r := redo{scn: scn, slot: slot, seq: 7, code: code, set: fmt.Sprint(len(s.log)), sql: sql, ms: int64(scn)}
		if code < codeDDL {
			r.owner, r.table, r.rowid = "SHOP", "ORDERS", "row"+slot
		}
		for _, f := range more {
			f(&r)
		}
		s.log = append(s.log, r)
	}
	undo := func(r *redo) { r.rollback, r.sql = true, "" }
	at := func(rowid string) func(*redo) { return func(r *redo) { r.rowid = rowid } }
	add(95, "1.1", codeUpdate, update(1, "old", "a")) // open when the snapshot is made
	add(96, "2.1", codeInsert, insert(5, "old"))      // committed before it: the snapshot has it
	add(99, "2.1", codeCommit, "")
	add(101, "3.1", codeInsert, insert(6, "c"), at("r6"))
	add(101, "1.1", codeUpdate, update(2, "old", "b"))
	add(102, "4.1", codeInsert, insert(7, "never"))
	add(103, "3.1", codeInsert, insert(8, "undone"), at("r8"))
	add(103, "3.1", codeDelete, "", at("r8"), undo) // a statement that failed
	add(104, "3.1", codeUpdate, update(6, "c", "d"), at("r6"))
	add(105, "1.1", codeCommit, "")
	add(106, "4.1", codeRollback, "")
	add(107, "5.1", codeUpdate, update(3, "old", "x"))
	long := update(4, "old", strings.Repeat("y", 4500))
	add(108, "6.1", codeUpdate, long[:4000], func(r *redo) { r.more, r.set = true, "long" })
	add(108, "6.1", codeUpdate, long[4000:], func(r *redo) { r.set = "long" })
	add(110, "3.1", codeCommit, "")
	add(111, "5.1", codeCommit, "")
	add(111, "6.1", codeCommit, "") // at the same SCN
	add(112, "4.1", codeInsert, insert(9, "z"), func(r *redo) { r.seq = 8 })
	add(113, "4.1", codeCommit, "", func(r *redo) { r.seq = unknownSeq })
	return s
}

// polled is a batch.
type polled struct {
	changes []string
	offset  map[string]any
}

// poll reads from an offset until n changes are there, and some time longer for those that should not be.
func poll(t *testing.T, s *script, offset map[string]any, n int, more ...string) (out []polled) {
	t.Helper()
	config := map[string]string{keyHost: "db", keyUser: "cdc", keyService: "ORCL", keyPrefix: "shop", keySleep: "10", keySchemaInclude: "SHOP"}
	for i := 0; i < len(more); i += 2 {
		config[more[i]] = more[i+1]
	}
	src := &source{connect: func(context.Context, *settings) (database, error) { return s, nil }}
	defer src.Close()
	err := src.Open(t.Context(), connectors.SourceContext{TaskContext: connectors.TaskContext{Config: config, Logger: slog.New(slog.DiscardHandler)}, Offset: func(context.Context, map[string]any) (map[string]any, error) { return offset, nil }})
	if err != nil {
		t.Fatal(err)
	}
	wait := 20 * time.Second
	for began := time.Now(); ; {
		if n <= 0 {
			wait = 100 * time.Millisecond
		}
		ctx, cancel := context.WithTimeout(t.Context(), wait)
		b, err := src.Poll(ctx)
		cancel()
		if errors.Is(err, context.DeadlineExceeded) && n <= 0 {
			return out
		}
		if err != nil || n > 0 && time.Since(began) > wait { // batches without rows come all the same
			t.Fatalf("%d changes more were to come: %v", n, err)
		}
		p := polled{offset: b.Offset.Position}
		for _, r := range b.Records {
			c := r.Value.(*record.ChangeEvent)
			row := c.After
			if row == nil {
				row = c.Before
			}
			text := show(c.Table, row)
			p.changes = append(p.changes, fmt.Sprintf("%v%s", c.Op, text[:min(len(text), 30)]))
		}
		b.Release()
		n -= len(p.changes)
		out = append(out, p)
	}
}

func TestTruncationStopsTheSource(t *testing.T) {
	for skipped, stops := range map[string]bool{"": true, "t": false} {
		config := map[string]string{keyHost: "db", keyUser: "cdc", keyService: "ORCL", keyPrefix: "shop"}
		config[keySchemaInclude], config[keySkipped] = "SHOP", skipped
		set, problems := parseSettings(config)
		if len(problems) > 0 {
			t.Fatal(problems)
		}
		m := &miner{set: set, log: slog.New(slog.DiscardHandler), tables: map[string]*table{"SHOP.ORDERS": {}}}
		err := m.take(t.Context(), &redo{code: codeDDL, owner: "SHOP", table: "ORDERS", sql: "truncate table orders"})
		if code, _ := connectors.CodeOf(err); (code == connectors.CodePositionLost) != stops {
			t.Errorf("skipped.operations=%s: %v", skipped, err)
		}
	}
}

func changes(list []polled) (out []string) {
	for _, p := range list {
		out = append(out, p.changes...)
	}
	return out
}

var wantChanges = []string{
	`read ID=1 V="old"`, `read ID=2 V="old"`, `read ID=3 V="old"`, `read ID=4 V="old"`, `read ID=5 V="old"`,
	`update ID=1 V="a"`, `update ID=2 V="b"`,
	`create ID=6 V="c"`, `update ID=6 V="d"`,
	`update ID=3 V="x"`, `update ID=4 V="yyyyyyyyyyyyyyyyyyyyy`,
	`create ID=9 V="z"`,
}

// I2, I3: snapshot and log join without a gap or a repetition, transactions come whole at their commit, and what was rolled back does not; from each offset the rest comes, as it would have: with
// batches of one row, with the log shown row by row, with transactions on disk.
func TestEveryOffset(t *testing.T) {
	for name, c := range map[string]struct {
		step int
		more []string
	}{
		"at once": {1000, nil}, "row by row": {1, nil}, "small batches": {3, []string{keyBatchRows, "1", keyFetch, "2"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := shopScript()
			s.step = c.step
			all := poll(t, s, nil, len(wantChanges), c.more...)
			if got := changes(all); !slices.Equal(got, wantChanges) {
				t.Fatalf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(wantChanges, "\n"))
			}
			done := 0
			for _, p := range all {
				done += len(p.changes)
				s := shopScript()
				s.step = c.step
				if got := changes(poll(t, s, p.offset, len(wantChanges)-done, c.more...)); !slices.Equal(got, wantChanges[done:]) {
					t.Errorf("from %v:\n%s\nwant\n%s", p.offset, strings.Join(got, "\n"), strings.Join(wantChanges[done:], "\n"))
				}
			}
		})
	}
}

// I8: what is beyond the limit is on disk, and comes back the same.
func TestBufferOnDisk(t *testing.T) {
	b := buffer{dir: t.TempDir(), limit: 1000, open: map[string]*txn{}}
	defer b.close()
	for i := range 500 {
		for _, id := range []string{"1.1", "2.1"} {
			e := &entry{scn: uint64(10 + i), code: codeInsert, table: "S.T", rowid: fmt.Sprint(i)}
			e.sql = id + strings.Repeat("x", i%50)
			if err := b.add(id, 1, e); err != nil {
				t.Fatal(err)
			}
		}
		if b.used > b.limit {
			t.Fatalf("%d bytes in memory, of at most %d", b.used, b.limit)
		}
	}
	if err := b.add("2.1", 1, &entry{scn: 600, code: codeDelete, table: "S.T", rowid: "7", rollback: true}); err != nil {
		t.Fatal(err)
	}
	one, two := b.take("1.1", 1), b.take("2.1", unknownSeq)
	defer one.close()
	defer two.close()
	for tx, want := range map[*txn]int{one: 500, two: 499} {
		n := 0
		err := tx.each(func(_ int64, e *entry) error {
			if !strings.HasPrefix(e.sql, tx.id) || tx == two && e.rowid == "7" {
				return fmt.Errorf("a change of %s: %+v", tx.id, e)
			}
			n++
			return nil
		})
		if err != nil || n != want {
			t.Errorf("%d changes of %s, want %d: %v", n, tx.id, want, err)
		}
	}
	if b.used != 0 {
		t.Errorf("%d bytes are still counted", b.used)
	}
}

// A log that is gone is an error that says from where on it is needed; snapshot.mode=when_needed reads the tables anew instead.
func TestLogGone(t *testing.T) {
	files := []logfile{{"arch5", 50, 60, 5}, {"redo7", 70, 1 << 40, 7}, {"arch6", 60, 70, 6}, {"redo6", 60, 70, 6}}
	if got, err := chain(slices.Clone(files), 55); err != nil || !slices.Equal(got, []string{"arch5", "arch6", "redo7"}) {
		t.Errorf("%v %v", got, err)
	}
	for says, list := range map[string][]logfile{
		"starts at 50": files, "sequence 6 is missing": files[:2],
		"no log file": nil,
	} {
		from := uint64(55)
		if says == "starts at 50" {
			from = 49
		}
		_, err := chain(slices.Clone(list), from)
		if !lost(err) || !strings.Contains(err.Error(), says) || !strings.Contains(err.Error(), "RESTORE ARCHIVELOG") {
			t.Errorf("%v, want one that says %q", err, says)
		}
	}
	gone := &script{err: &lostError{"gone"}, catalog: shopScript().catalog, snapshotSCN: 100}
	src := &source{connect: func(context.Context, *settings) (database, error) { return gone, nil }}
	defer src.Close()
	tc := connectors.SourceContext{Offset: func(context.Context, map[string]any) (map[string]any, error) {
		return (&position{scn: 5, commit: 5}).encode(), nil
	}}
	tc.Config, tc.Logger = map[string]string{keyHost: "db", keyUser: "cdc", keyService: "ORCL", keyPrefix: "shop"}, slog.New(slog.DiscardHandler)
	if err := src.Open(t.Context(), tc); err != nil {
		t.Fatal(err)
	}
	if _, err := src.Poll(t.Context()); !lost(err) || connectors.IsRetriable(err) {
		t.Errorf("a log that is gone: %v", err)
	}
}

// The statements that are sent, for those who know Oracle to judge: no test runs them on one.
func TestStatements(t *testing.T) {
	tab := allTypes(t)
	two := *tab
	rt := *tab.Table
	rt.Key = []int{0, 5}
	two.Table = &rt
	var out strings.Builder
	q, _ := scanSQL(tab, 77, nil, 1000)
	fmt.Fprintf(&out, "%s\n\n", q)
	q, args := scanSQL(&two, 77, []string{"5", "x"}, 1000)
	fmt.Fprintf(&out, "%s\n%v\n\n%s\n", q, args, mineSQL([]*table{tab}, "PDB1"))
	testkit.Golden(t, "testdata/statements.golden", out.String())
}
