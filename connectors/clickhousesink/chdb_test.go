package clickhousesink

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// kitchen is where a test's sink writes to: a real server of 2018, over the wire, or a new ClickHouse in process (chdb), which gets the same statements
// and the same blocks.
type kitchen struct {
	version int
	config  map[string]string
	serve   server // nil: by the wire
	rows    func(t testing.TB, q string) []string
}

func kitchens(t *testing.T, f func(t *testing.T, k kitchen)) {
	t.Helper()
	t.Run("old", func(t *testing.T) {
		db := testkit.ClickHouseServer(t).Database(t)
		version := versionOf(db.Query(t, "SELECT version()")[0])
		f(t, kitchen{version: version, config: configOf(db, db.Addr), rows: func(t testing.TB, q string) []string { return db.Query(t, q) }})
	})
	t.Run("new", func(t *testing.T) {
		f(t, inProcess(t))
	})
}

// sink opens a task; more are keys and values.
func (k kitchen) sink(t testing.TB, tc connectors.TaskContext, more ...string) *task {
	t.Helper()
	tc.Connector, tc.Logger = cmp.Or(tc.Connector, "c"), slog.New(slog.DiscardHandler)
	tc.Config = map[string]string{keyHost: "in-process"}
	maps.Copy(tc.Config, k.config)
	for i := 0; i < len(more); i += 2 {
		tc.Config[more[i]] = more[i+1]
	}
	s := &task{}
	if k.serve == nil {
		if err := s.Open(t.Context(), tc); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		return s
	}
	v, problems := spec.Parse(tc.Config)
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	if err := s.open(t.Context(), tc, v, k.serve, k.version); err != nil {
		t.Fatal(err)
	}
	return s
}

// put writes events as records of partition p from offset on.
func put(t testing.TB, s *task, p int32, offset int64, events ...*record.ChangeEvent) error {
	t.Helper()
	list := make([]record.Record, len(events))
	for i, e := range events {
		list[i] = record.Record{Topic: "t", Partition: p, Offset: offset + int64(i), Value: e}
	}
	if err := s.Put(t.Context(), list); err != nil {
		return err
	}
	return s.Flush(t.Context())
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var chdb struct {
	sync.Mutex // guards: the rest; one statement at a time
	in         io.Writer
	out        *bufio.Reader
	databases  int
	current    string
}

// ask runs a statement in process.
func ask(database, statement, form string) (string, error) {
	chdb.Lock()
	defer chdb.Unlock()
	if database != chdb.current {
		chdb.current = database
		if _, err := tell("USE "+database, ""); err != nil {
			return "", err
		}
	}
	return tell(statement, form)
}

func tell(statement, form string) (string, error) {
	b, err := json.Marshal([]string{statement, form})
	if err != nil {
		return "", err
	}
	if _, err := chdb.in.Write(append(b, '\n')); err != nil {
		return "", err
	}
	line, err := chdb.out.ReadBytes('\n')
	if err != nil {
		return "", fmt.Errorf("chdb ended: %w", err)
	}
	var answer [2]string
	if err := json.Unmarshal(line, &answer); err != nil {
		return "", err
	}
	if answer[1] != "" {
		text := strings.TrimSpace(answer[1])
		if m := exception.FindStringSubmatch(text); m != nil {
			code, _ := strconv.Atoi(m[1])
			return "", &serverError{code, text}
		}
		return "", errors.New(text)
	}
	return answer[0], nil
}

// inProcess is an empty database of a new ClickHouse. `make test` installs chdb (make venv).
func inProcess(t *testing.T) kitchen {
	t.Helper()
	start := func() {
		chdb.Lock()
		defer chdb.Unlock()
		if chdb.in != nil {
			return
		}
		// It ends with this process, whose end closes its input.
		cmd := exec.Command(testkit.PythonWith(t, "chdb"), "testdata/inprocess.py")
		cmd.Stderr = os.Stderr
		in, err := cmd.StdinPipe()
		must(t, err)
		out, err := cmd.StdoutPipe()
		must(t, err)
		must(t, cmd.Start())
		chdb.in, chdb.out = in, bufio.NewReaderSize(out, 1<<20)
	}
	start()
	chdb.Lock()
	chdb.databases++
	name := fmt.Sprintf("t%d", chdb.databases)
	_, err := tell("CREATE DATABASE "+name, "")
	chdb.Unlock()
	must(t, err)
	version, err := ask(name, "SELECT version()", "TSV")
	must(t, err)
	return kitchen{
		version: versionOf(version),
		serve:   library{name, t.TempDir(), new(atomic.Bool)},
		rows: func(t testing.TB, q string) []string {
			out, err := ask(name, q, "TSV")
			if err != nil {
				t.Fatalf("%s: %v", q, err)
			}
			if out == "" {
				return nil
			}
			return strings.Split(strings.TrimSuffix(out, "\n"), "\n")
		},
	}
}

// library is the server of a task that writes in process.
type library struct {
	database, dir string
	any           *atomic.Bool // anyPartitions was called
}

func (l library) anyPartitions() bool {
	return !l.any.Swap(true)
}

func (l library) query(_ context.Context, q string) ([][]string, error) {
	form := ""
	if strings.HasPrefix(q, "SELECT") {
		form = "JSONCompact"
	}
	out, err := ask(l.database, q, form)
	if err != nil || form == "" {
		return nil, err
	}
	var answer struct{ Data [][]string }
	err = json.Unmarshal([]byte(out), &answer)
	return answer.Data, err
}

func (l library) insert(_ context.Context, q, token string, block []byte) error {
	file := filepath.Join(l.dir, rand.Text()) // tables are written concurrently
	defer os.Remove(file)
	if err := os.WriteFile(file, block, 0o600); err != nil {
		return err
	}
	q = strings.TrimSuffix(
		q,
		" FORMAT Native",
	) + " FROM INFILE " + literal(file) + " COMPRESSION 'none' SETTINGS insert_deduplication_token=" + literal(
		token,
	)
	if l.any.Load() {
		q += ", " + partitionsMax + "=0"
	}
	q += " FORMAT Native"
	_, err := ask(l.database, q, "")
	return err
}

func (library) close() {}
