package httpsource

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/versioned"
)

// cuttingAPI returns ten items unless it is asked for more, and never more than sizeMax.
type cuttingAPI struct {
	// seconds has the time of each item.
	seconds []int
	sizeMax int
	// isExclusive leaves out the items of exactly the time in the request.
	isExclusive bool
}

func (a cuttingAPI) item(id int) string {
	return fmt.Sprintf(`{"id":%d,"at":"2024-05-01T10:00:%02dZ"}`, id, a.seconds[id])
}

func (a cuttingAPI) all() (items []string) {
	for id := range a.seconds {
		items = append(items, a.item(id))
	}
	return items
}

func (a cuttingAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	number := func(name string, fallback int) int {
		if n, err := strconv.Atoi(r.URL.Query().Get(name)); err == nil {
			return n
		}
		return fallback
	}
	size := min(number("limit", 10), a.sizeMax)
	from := (number("page", 1)-1)*size + number("offset", 0)
	since, _ := time.Parse(time.RFC3339, r.URL.Query().Get("since"))
	var items []string
	for id := from; id < len(a.seconds) && len(items) < size; id++ {
		at := time.Date(2024, 5, 1, 10, 0, a.seconds[id], 0, time.UTC)
		if at.After(since) || at.Equal(since) && !a.isExclusive {
			items = append(items, a.item(id))
		}
	}
	fmt.Fprintf(w, `{"data":[%s]}`, strings.Join(items, ","))
}

// bursts returns the seconds of items, of which counts[i] have the second i.
func bursts(counts ...int) (seconds []int) {
	for second, count := range counts {
		for range count {
			seconds = append(seconds, second)
		}
	}
	return seconds
}

// drain returns when the source says that it has read all, as for a pipeline's wait.
func (r *run) drain(t *testing.T, config map[string]string) (findings []connectors.Finding, err error) {
	t.Helper()
	s := &source{}
	tc := connectors.SourceContext{
		Config: config, Logger: slog.New(slog.DiscardHandler),

		Findings: func(_ string, found []connectors.Finding) { findings = found },
		Offset:   func(context.Context, map[string]any) (map[string]any, error) { return r.stored, nil },
	}
	if err := s.Open(t.Context(), tc); err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	s.Drain()
	for {
		b, err := s.Poll(t.Context())
		if err != nil || b.Drained {
			return findings, err
		}
		r.commit(t, b)
	}
}

func TestCutResponsesLoseNoItems(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct {
		api        cuttingAPI
		mode, size string
		// problem is the expected kind of complaint. Without one, all items must arrive.
		problem string
	}{
		"one time fills pages":      {api: cuttingAPI{seconds: bursts(3, 22, 5), sizeMax: 1000}},
		"the last time fills pages": {api: cuttingAPI{seconds: bursts(3, 433), sizeMax: 1000}},
		"small paging.size":         {api: cuttingAPI{seconds: bursts(3, 22, 1), sizeMax: 1000}, size: "5"},
		"pages end within times":    {api: cuttingAPI{seconds: bursts(4, 4, 4, 4, 4, 4, 4, 3), sizeMax: 10}},
		"exclusive bound": {
			api: cuttingAPI{seconds: bursts(4, 4, 4, 4, 4, 4, 4, 3), sizeMax: 10, isExclusive: true},
		},
		"exclusive bound, and one time fills pages": {
			api: cuttingAPI{seconds: bursts(3, 22, 5), sizeMax: 1000, isExclusive: true},
		},
		"no larger pages": {api: cuttingAPI{seconds: bursts(3, 22, 5), sizeMax: 7}, problem: "error"},
		"no larger pages, exclusive bound": {
			api: cuttingAPI{seconds: bursts(3, 22, 5), sizeMax: 7, isExclusive: true}, problem: "error",
		},
		"no larger pages, last time": {api: cuttingAPI{seconds: bursts(3, 22), sizeMax: 10}, problem: "finding"},
		"capped pages":               {api: cuttingAPI{seconds: bursts(33), sizeMax: 7}, mode: modePage, size: "50"},
		"capped offsets":             {api: cuttingAPI{seconds: bursts(33), sizeMax: 7}, mode: modeOffset, size: "50"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := httptest.NewServer(x.api)
			defer server.Close()
			if x.mode == "" {
				x.mode = modeTimestamp
			}
			config := configOf(server.URL, x.mode, Size, x.size, Interval, "3600000")
			if x.size == "" {
				delete(config, Size)
			}
			r := &run{}
			findings, err := r.drain(t, config)
			switch {
			case x.problem == "error":
				if err == nil || !strings.Contains(err.Error(), Size) {
					t.Errorf("%d items, and the error %v", len(r.committed), err)
				}
			case err != nil:
				t.Fatal(err)
			case x.problem == "finding":
				if len(findings) != 1 {
					t.Errorf("%d items, and the findings %v", len(r.committed), findings)
				}
			default:
				if diff := cmp.Diff(x.api.all(), r.committed); diff != "" || len(findings) > 0 {
					t.Error(diff, findings)
				}
			}
		})
	}
}

func TestNewestFirstWithoutASize(t *testing.T) {
	t.Parallel()
	seconds := bursts(slices.Repeat([]int{1}, 23)...)
	slices.Reverse(seconds)
	api := cuttingAPI{seconds: seconds, sizeMax: 1000}
	server := httptest.NewServer(api)
	defer server.Close()
	r, config := &run{}, configOf(server.URL, modeTimestamp, Size, "0")
	if _, err := r.drain(t, config); err == nil || !strings.Contains(err.Error(), Size) {
		t.Errorf("%d items, and the error %v", len(r.committed), err)
	}
	config[Size] = "1000" // as the error advises
	if _, err := r.drain(t, config); err != nil || len(r.committed) != len(seconds) {
		t.Errorf("%d items, %v", len(r.committed), err)
	}
}

func TestCompleteDeliveryHasCappedPages(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(cuttingAPI{seconds: bursts(33), sizeMax: 7})
	defer server.Close()
	tc := connectors.TaskContext{Config: configOf(server.URL, modePage, Size, "50"), Logger: slog.New(slog.DiscardHandler)}
	reader, err := (&source{}).OpenDeliveries(t.Context(), connectors.SourceContext{TaskContext: tc})
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	for pass := range 2 {
		count := 0
		err := reader.Read(t.Context(), versioned.Part{}, func(records []record.Record) error {
			count += len(records)
			return nil
		})
		if err != nil || count != 33 {
			t.Errorf("pass %d: %d items, %v", pass, count, err)
		}
	}
}

func TestExpiredCursorContinuesBehindTheLastItem(t *testing.T) {
	t.Parallel()
	var era, first atomic.Int64
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		now := int(era.Load())
		of, at := now, int(first.Load())
		_, _ = fmt.Sscanf(r.URL.Query().Get("cursor"), "%d-%d", &of, &at)
		if of != now {
			http.Error(w, "This token has expired.", http.StatusBadRequest)
			return
		}
		page, total := map[string]any{}, 25+20*now
		if at+10 < total {
			page["next"] = fmt.Sprint(now, "-", at+10)
		}
		var orders []order
		for id := at + 1; id <= min(at+10, total); id++ {
			orders = append(orders, order{id, int64(1000 + id/3)})
		}
		page["data"] = orders
		_ = json.NewEncoder(w).Encode(page)
	}))
	defer server.Close()
	r, config := &run{}, configOf(server.URL, modeCursor, Interval, "3600000")
	for _, total := range []int{25, 45} {
		_, err := r.drain(t, config)
		if diff := cmp.Diff(want(1, total), r.committed); err != nil || diff != "" {
			t.Fatal(err, diff)
		}
		era.Add(1)
	}
	first.Store(50) // the API has dropped items that the source has not read
	_, err := r.drain(t, config)
	if code, action := connectors.CodeOf(err); code != connectors.CodePositionLost || action != connectors.ActionReload {
		t.Errorf("code %q, action %q: %v", code, action, err)
	}
}

func FuzzShiftTime(f *testing.F) {
	for text, later := range map[string]string{
		"41": "42", "2024-02-29": "2024-03-01", "2024-05-01 23:59:59": "2024-05-02 00:00:00",
		"2024-05-01T10:00:00.999Z": "2024-05-01T10:00:01.000Z", "2024-05-01T10:00:00+0530": "2024-05-01T10:00:01+0530",
		"yesterday": "",
	} {
		if got, _ := shiftTime(text, 1); got != later {
			f.Errorf("%s is followed by %q, want %q", text, got, later)
		}
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		later, ok := shiftTime(text, 1)
		if back, isBack := shiftTime(later, -1); ok && isBack && compare(back, text) != 0 {
			t.Errorf("%q becomes %q, and then %q", text, later, back)
		}
	})
}
