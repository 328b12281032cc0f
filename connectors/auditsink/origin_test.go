package auditsink

import (
	"bytes"
	"database/sql"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/format/tableevent"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestReleasedLogContinuesWithContext(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	must(t, os.CopyFS(dir, os.DirFS("testdata/version-4")))
	verified := func() *Chain {
		chains, err := Verify(t.Context(), Options{Target: dir})
		must(t, err)
		return chains[0]
	}
	old := verified()
	k, err := opened(t, map[string]string{Path: dir}, nil, 1<<62, 0)
	must(t, err)
	must(t, k.Put(t.Context(), []record.Record{{Topic: old.Topic, Offset: 1000, Headers: []record.Header{
		record.TextHeader(tableevent.TransactionHeader, "17"), record.TextHeader(tableevent.ChangedHeader, "*"),
		record.TextHeader(tableevent.ContextHeader, "{\"user\":\n\"alice\"}"),
	}}}))
	must(t, k.Flush(t.Context()))
	if now := verified(); now.Problem != "" || now.Chain != old.Chain || now.Entries != old.Entries+2 {
		t.Fatalf("%+v has become %+v", old, now)
	}
	names, err := chainFiles(filepath.Join(dir, old.Topic, "0"))
	must(t, err)
	log, err := os.ReadFile(names[0])
	must(t, err)
	if !bytes.Contains(log, []byte(`"transaction":"17","context":{"user":"alice"},"unknown_old":"*"`)) {
		t.Fatalf("the log lacks the origin:\n%s", log)
	}
	must(t, os.WriteFile(names[0], bytes.ReplaceAll(log, []byte("alice"), []byte("bob")), 0o600))
	if verified().Problem == "" {
		t.Fatal("another user passes the check")
	}
}

func TestRejectedEntryCatchesUpOnce(t *testing.T) {
	t.Parallel()
	pg, my := testkit.PostgreSQL(t), testkit.MySQL(t)
	pgDB, pgName := pg.Database(t)
	myDB, myName := testkit.Database(t, my)
	for url, db := range map[string]*sql.DB{
		address("postgres", pg.User, pg.Password, pg.Addr, pgName): pgDB,
		address("mysql", my.User, my.Password, my.Addr, myName):    myDB,
	} {
		notes := kept{}
		k, err := opened(t, map[string]string{URL: url}, notes, 1, 0)
		must(t, err)
		alter := func(how string) {
			_, err := db.ExecContext(t.Context(), "ALTER TABLE millrace_audit "+how)
			must(t, err)
		}
		put := func(records ...record.Record) error {
			return errors.Join(k.Put(t.Context(), records), k.Flush(t.Context()))
		}
		first, bad := record.Record{Topic: "t", Value: "fine"}, record.Record{Topic: "t", Offset: 1, Value: "poison"}
		last := record.Record{Topic: "t", Offset: 2, Value: "fine"}
		requireBlame := func(r record.Record) {
			err := put(first, r, last)
			if blamed, ok := errors.AsType[*connectors.RecordError](err); !ok || blamed.Index != 1 {
				t.Fatalf("got %v, want the blame of record 1", err)
			}
		}
		alter("ADD CONSTRAINT picky CHECK (entry NOT LIKE '%poison%')")
		requireBlame(bad)
		must(t, put(first, last))
		alter("DROP CONSTRAINT picky")
		bad.Partition = connectors.CatchUpPartitions
		must(t, put(bad))
		k, err = opened(t, map[string]string{URL: url}, notes, 2, 0)
		must(t, err)
		must(t, put(first, bad, last))
		log := strings.Join(rowsOf(t, db), "\n")
		chains, err := Verify(t.Context(), Options{Target: url})
		must(t, err)
		if strings.Count(log, "poison") != 1 || strings.Count(log, "fine") != 2 || chains[0].Problem+chains[1].Problem != "" {
			t.Fatalf("%+v, %+v:\n%s", chains[0], chains[1], log)
		}
	}
}
