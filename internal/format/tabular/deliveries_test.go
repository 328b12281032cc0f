package tabular

import (
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	_ "github.com/millrace/millrace/connectors/httpsource" // a source of these tests
	"github.com/millrace/millrace/connectors/record"
)

type memoryState map[string][]byte

func (s memoryState) Get(key string) []byte { return s[key] }
func (memoryState) Err() error              { return nil }

func (s memoryState) Put(e connectors.StateEntry) {
	s[e.Key] = e.Value
	if e.Value == nil {
		delete(s, e.Key)
	}
}

func (s memoryState) Scan(prefix, after string, limit int) (entries []connectors.StateEntry) {
	for _, key := range slices.Sorted(maps.Keys(s)) {
		if strings.HasPrefix(key, prefix) && key > after && len(entries) < limit {
			entries = append(entries, connectors.StateEntry{Key: key, Value: s[key]})
		}
	}
	return entries
}

// expectCounts syncs, and compares the numbers of lines by their first word.
func (f *folder) expectCounts(want string) {
	f.t.Helper()
	counts := map[string]int{}
	for _, line := range f.sync() {
		counts[strings.Fields(line)[0]]++
	}
	delete(counts, "described")
	if got := fmt.Sprint(counts); got != "map["+want+"]" {
		f.t.Fatalf("got %s, want %s", got, want)
	}
}

func exportOf(rows int, value string) string {
	lines := []string{"id,v"}
	for id := range rows {
		lines = append(lines, fmt.Sprint(id, ",", value))
	}
	return strings.Join(lines, "\n") + "\n"
}

func TestLaterFileWins(t *testing.T) {
	t.Parallel()
	f := newFolder(t)
	f.write("a.csv", "id,v\n1,old\n2,x")
	f.write("b.csv", "id,v\n1,new\n")
	f.restart("table.key=id")
	f.sync()
	f.write("a.csv", "id,v\n1,old\n2,xy")
	expect(t, f.sync(), "update 1|old\nupdate 2|xy\nreload-begun…\nreload update 1|new\ndescribed…")
	if err := os.Chtimes(filepath.Join(f.dir, "b.csv"), time.Now(), time.Now()); err != nil {
		t.Fatal(err)
	}
	expect(t, f.sync(), "reload-begun…\nreload update 1|new\ndescribed…")
	f.expectCounts("")
}

func TestAllFilesAreTheTable(t *testing.T) {
	t.Parallel()
	f := newFolder(t)
	f.write("a.csv", "id,v\n1,old\n2,x\n3,x\n")
	f.restart("table.key=id", "table.complete=all")
	f.expectCounts("load:3 reload-begun:1 reload-ended:1")
	f.write("b.csv", "id,v\n1,new\n4,x\n")
	expect(t, f.sync(), "update 1|new\nupdate 4|x\ndescribed…")
	f.write("a.csv", "v,id\nold,1\ny,2\n")
	expect(t, f.sync(), "update 2|y\ndescribed…\ndelete 3|?\ndescribed…")
	f.write("b.csv", "id,v\n4,x\n")
	f.restart("table.key=id", "table.complete=all")
	expect(t, f.sync(), "described…\nupdate 1|old")
	f.write("b.csv", "id,v\n,x\n")
	for {
		if b, err := f.task.Poll(t.Context()); connectors.IsRetriable(err) {
			break
		} else if err != nil || len(b.Records) > 0 {
			t.Fatalf("a record without its key gives %+v, %v", b, err)
		}
	}
	f.restart("table.key=id", "table.complete=all", "errors.tolerance=all")
	f.expectCounts("refused::1")
}

func TestShortDeliveryDeletesNothing(t *testing.T) {
	t.Parallel()
	for key, op := range map[string]string{"id": "%[2]s update:%[1]d", "": "create:%d %s"} {
		t.Run("key "+key, func(t *testing.T) {
			t.Parallel()
			f := newFolder(t)
			f.write("1.csv", exportOf(50, "x"))
			f.restart("table.key="+key, "table.complete=newest")
			f.sync()
			f.write("2.csv", exportOf(45, "x"))
			f.expectCounts("delete:5")
			f.write("3.csv", exportOf(5, "x"))
			f.expectCounts("reload:5 reload-begun:1 reload-ended:1")
			f.write("3.csv", "")
			f.expectCounts("reload-begun:1 reload-ended:1")
			f.write("3.csv", exportOf(45, "x"))
			f.expectCounts(fmt.Sprintf(op, 45, "reload:45 reload-begun:1 reload-ended:1"))
			for _, e := range f.events {
				if removal, _ := e.RemovalFor("sink"); e.Reload != "" && removal != connectors.RemoveFew {
					t.Errorf("%+v has no limit", e)
				}
			}
		})
	}
}

func TestRowsWithoutKeyAcrossCrashes(t *testing.T) {
	t.Parallel()
	f, keys := newFolder(t), []string{"table.complete=all", "batch.size=10"}
	f.write("a.csv", exportOf(30, "x")+"1,x\n1,x\n")
	f.restart(keys...)
	f.expectCounts("load:32 reload-begun:1 reload-ended:1")
	f.write("a.csv", exportOf(30, "y")+"1,x\n1,x\n")
	for written := 0; written < 10; {
		b, err := f.task.Poll(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		f.commit(b)
		written += len(b.State)
	}
	f.restart(keys...)
	f.expectCounts("create:20 reload:32 reload-begun:1 reload-ended:1")
}

// pagedAPI serves two items a page, in all modes.
type pagedAPI struct {
	mu    sync.Mutex // guards: items, shifts
	items []string
	// shifts removes the first item after the next response.
	shifts bool
}

func (a *pagedAPI) set(states string, shifts bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.items, a.shifts = nil, shifts
	for id, state := range states {
		a.items = append(a.items, fmt.Sprintf(`{"id":%d,"v":"%c"}`, id, state))
	}
}

func (a *pagedAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	defer a.mu.Unlock()
	at, _ := strconv.Atoi(r.FormValue("offset") + r.FormValue("cursor"))
	if page, _ := strconv.Atoi(r.FormValue("page")); page > 0 {
		at = 2 * (page - 1)
	}
	next, n := "", len(a.items)
	if at+2 < n {
		next = strconv.Itoa(at + 2)
		w.Header().Set("Link", "</?offset="+next+">; rel=next")
	}
	_, _ = fmt.Fprintf(w, `{"data":[%s],"next":%q}`, strings.Join(a.items[min(at, n):min(at+2, n)], ","), next)
	if a.shifts {
		a.items, a.shifts = a.items[1:], false
	}
}

func TestEarlierPages(t *testing.T) {
	t.Parallel()
	for settings, want := range map[string][2]string{
		"paging.mode=none table.key=id":                                 {"update:1", ""},
		"paging.mode=link table.key=id":                                 {"update:1", ""},
		"paging.mode=link table.key=id paging.appends=true":             {"", ""},
		"paging.mode=cursor response.cursor.pointer=/next table.key=id": {"update:1", ""},
		"paging.mode=page paging.size=2":                                {"create:1", ""},
		"paging.mode=page paging.size=2 table.complete=all":             {"create:1 delete:1", "delete:1"},
		"paging.mode=offset table.key=id table.complete=all":            {"update:1", "delete:1"},
	} {
		t.Run(settings, func(t *testing.T) {
			t.Parallel()
			api, f := &pagedAPI{}, newFolder(t)
			server := httptest.NewServer(api)
			defer server.Close()
			keys := append(strings.Fields(settings), "connector.class=http-source", "http.api.url="+server.URL,
				"response.items.pointer=/data", "request.interval.ms=3600000")
			api.set("aaaaa", false)
			f.restart(keys...)
			f.sync()
			f.restart(keys...)
			f.expectCounts("")
			api.set("abaaa", false)
			f.expectCounts(want[0])
			if want[1] == "delete:1" { // the shift hides an item that still exists
				api.set("abaaa", true)
				f.expectCounts("")
				f.expectCounts(want[1])
			}
		})
	}
}

func FuzzLedgerEntry(f *testing.F) {
	shape := &record.Table{Columns: []record.Column{textColumn}, Key: []int{0}}
	f.Add(entry{versions: 1, key: encodeKey(shape, record.Row{record.Text([]byte("a"))})}.encode())
	f.Fuzz(func(t *testing.T, stored []byte) {
		e := decodeEntry(stored)
		decodeKey(shape, e.key)
		if again := decodeEntry(e.encode()); again != e {
			t.Errorf("%+v becomes %+v", e, again)
		}
	})
}
