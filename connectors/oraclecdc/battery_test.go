package oraclecdc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
)

// The connector with a recorded log in the place of a server: a file, which other processes read as well.
const recordedClass = "oracle-recorded"

func init() {
	connectors.Register(connectors.Plugin{
		Class: recordedClass, Kind: connectors.KindSource, Version: version, Doc: "For tests.", Spec: spec, CheckOffset: checkOffset,
		NewSource: func() connectors.SourceTask {
			return &source{connect: func(_ context.Context, s *settings) (database, error) {
				f, err := os.Open(s.host)
				return &recorded{file: f}, err
			}}
		},
	})
}

// The battery of all connectors. Oracle itself can't be had.
func TestBattery(t *testing.T) {
	connectortest.Source{
		Class: recordedClass, Local: true,
		Origin: func(t testing.TB, _ func(string) string) connectortest.Origin {
			path := filepath.Join(t.TempDir(), "log")
			f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = f.Close() })
			last, scn := map[int64]int64{}, 10
			return connectortest.Origin{
				Config: map[string]string{keyHost: path, keyUser: "cdc", keyService: "ORCL", keyPrefix: "shop", keySleep: "10", keyMemory: "1", keyBufferDir: t.TempDir(), keyFetch: "10", keyBatchRows: "7"},
				Write: func(_ context.Context, items []connectortest.Item, text string) error {
					var b strings.Builder
					for _, i := range items {
						scn++
						code, old := codeInsert, int64(0)
						if v, there := last[i.Key]; there {
							code, old = codeUpdate, v
						}
						last[i.Key] = i.Version
						fmt.Fprintf(&b, "%d %d %d %d %d .%s\n", scn, code, i.Key, i.Version, old, text)
					}
					scn++
					fmt.Fprintf(&b, "%d %d 0 0 0 .\n", scn, codeCommit)
					_, err := f.WriteString(b.String())
					return err
				},
			}
		},
		Wrong: []connectortest.Wrong{
			{Key: keyStrategy, Config: map[string]string{keyStrategy: "redo_log_catalog"}, Says: "online_catalog"},
			{
				Key: keyTableExclude, Config: map[string]string{keyTableInclude: "a.b", keyTableExclude: "a.c"},
				Says: "cannot be combined",
			},
			{Key: keyPrefix, Config: map[string]string{keyPrefix: "a b"}, Says: "only letters"},
		},
	}.Run(t)
}

// recorded is a log of one transaction after the other.
type recorded struct {
	file *os.File
	// Of the last look: where in the file the SCN from begins.
	from uint64
	at   int64
}

// line is a row of the file.
type line struct {
	scn          uint64
	code         int
	id, v, old   int64
	text         string
	offset, next int64
}

// read calls f for the lines from an offset on, but not for one that is being written.
func (r *recorded) read(at int64, f func(l *line) error) error {
	in := bufio.NewReader(io.NewSectionReader(r.file, at, 1<<40))
	for {
		s, err := in.ReadString('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		l := &line{offset: at, next: at + int64(len(s))}
		if _, err := fmt.Sscan(s[:min(len(s), 100)], &l.scn, &l.code, &l.id, &l.v, &l.old); err != nil {
			return err
		}
		l.text = strings.TrimSuffix(s[strings.IndexByte(s, '.')+1:], "\n")
		at = l.next
		if err := f(l); err != nil {
			return err
		}
	}
}

func (r *recorded) redoCounters(context.Context) string {
	info, err := r.file.Stat()
	if err != nil {
		return ""
	}
	return fmt.Sprint(info.Size())
}

func (r *recorded) now(context.Context) (scn uint64, err error) {
	return scn, r.read(0, func(l *line) error {
		if l.code == codeCommit {
			scn = l.scn
		}
		return nil
	})
}

func (r *recorded) oldest(context.Context) (uint64, error) { return 0, nil }
func (r *recorded) close()                                 { _ = r.file.Close() }

func (r *recorded) tables(context.Context) ([]*catalogTable, error) {
	return []*catalogTable{{owner: "SHOP", name: "ORDERS", key: []string{"id"}, logged: true, columns: []catalogColumn{{"id", "NUMBER", 0, 9, 0}, {"v", "NUMBER", 0, 18, 0}, {"text", "VARCHAR2", 32767, -1, -1}}}}, nil
}

func (r *recorded) scan(_ context.Context, _ *table, scn uint64, after []string, limit int, row func([]literal) error) error {
	places, most := map[int64]int64{}, int64(-1)
	err := r.read(0, func(l *line) error {
		if l.scn <= scn && l.code != codeCommit {
			places[l.id], most = l.offset, max(most, l.id)
		}
		return nil
	})
	if err != nil {
		return err
	}
	id := int64(0)
	if len(after) > 0 {
		_, _ = fmt.Sscan(after[0], &id)
		id++
	}
	stop := errors.New("one line")
	for ; id <= most && limit > 0; id++ {
		at, there := places[id]
		if !there {
			continue
		}
		limit--
		err := r.read(at, func(l *line) error {
			if err := row([]literal{{text: fmt.Sprint(l.id)}, {text: fmt.Sprint(l.v)}, {text: l.text, null: l.text == ""}}); err != nil {
				return err
			}
			return stop
		})
		if !errors.Is(err, stop) {
			return err
		}
	}
	return nil
}

func (r *recorded) mine(_ context.Context, from uint64, _ []*table, row func(*redo) error) error {
	if from < r.from {
		r.at = 0
	}
	r.from = from
	found := false
	return r.read(r.at, func(l *line) error {
		if l.scn < from {
			return nil
		}
		if !found {
			found, r.at = true, l.offset
		}
		out := &redo{scn: l.scn, slot: "1.1", seq: 1, code: l.code, set: fmt.Sprint(l.scn)}
		if l.code != codeCommit {
			out.owner, out.table, out.rowid = "SHOP", "ORDERS", fmt.Sprint(l.id)
		}
		switch l.code {
		case codeInsert:
			out.sql = fmt.Sprintf(`insert into "SHOP"."ORDERS"("id","v","text") values ('%d','%d','%s')`, l.id, l.v, l.text)
		case codeUpdate:
			out.sql = fmt.Sprintf(`update "SHOP"."ORDERS" set "v" = '%d', "text" = '%s' where "id" = '%d' and "v" = '%d'`, l.v, l.text, l.id, l.old)
		}
		return row(out)
	})
}
