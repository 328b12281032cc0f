package httpsink

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/verify/contract"
)

// awaitIdle waits until only so many requests are open, and the receiver has got exactly these offsets.
func awaitIdle(t *testing.T, k *task, r *receiver, open int, offsets string) {
	t.Helper()
	testkit.Eventually(t, time.Minute, "the requests", func() error {
		k.sender.startRequests(t.Context())
		k.sender.mu.Lock()
		defer k.sender.mu.Unlock()
		got := strings.ReplaceAll(strings.Join(slices.Sorted(maps.Keys(r.counts())), " "), "t-0@", "")
		if running := k.sender.requests.Counts().Running; got != offsets || running != open {
			return fmt.Errorf("%d are open, and the receiver has %q; want %d and %q", running, got, open, offsets)
		}
		return nil
	})
}

// holdFirst returns a receiver that answers for offset 0 only after release.
func holdFirst(t *testing.T) (r *receiver, release func()) {
	released := make(chan struct{})
	r = receive(t, func(_ int, q request, _ http.ResponseWriter) {
		if q.items[0].ID == "t-0@0" {
			<-released
		}
	})
	release = sync.OnceFunc(func() { close(released) })
	t.Cleanup(release)
	return r, release
}

func TestSlowKeyDelaysOnlyItself(t *testing.T) {
	t.Parallel()
	r, release := holdFirst(t)
	k, records := open(t, r.URL, InFlight, "2", BatchSize, "1"), recs(9, 3)
	k.SendAhead(records[:2], false)
	k.SendAhead(records[2:7], false)
	awaitIdle(t, k, r, 1, "0 1 2 4 5")
	if n, stuck := k.Answered(records[:7]); n != 0 || stuck || !k.Rest(true) {
		t.Errorf("%d records are answered behind an open request; stuck: %v", n, stuck)
	}
	k.SendAhead(records[7:], false)
	release()
	awaitIdle(t, k, r, 0, "0 1 2 3 4 5") // a rest fills the gaps, and goes no further
	drive(t, k, records[:6])
	if k.Rest(true) || len(r.got()) != 6 || len(k.known) != 3 {
		t.Errorf("the task does not rest after %d requests, with %d items", len(r.got()), len(k.known))
	}
}

func TestOrderBy(t *testing.T) {
	t.Parallel()
	r, release := holdFirst(t)
	k, records := open(t, r.URL, InFlight, "8", BatchSize, "1", OrderBy, "order_id"), recs(5, 5)
	for i := range records {
		records[i].Value = fmt.Appendf(nil, `{"data":[{"id":"%d","order_id":"%d"}],"database":"d","table":"lines",
			"mysqlType":{"id":"int","order_id":"int"},"pkNames":["id"],"isDdl":false,"type":"INSERT"}`, i, i%2)
	}
	k.SendAhead(records, false)
	awaitIdle(t, k, r, 1, "0 1 3")
	release()
	awaitIdle(t, k, r, 0, "0 1 2 3 4")
}

func TestDeleteWithoutColumnsHoldsOnlyItsTable(t *testing.T) {
	t.Parallel()
	r, release := holdFirst(t)
	k, records := open(t, r.URL, InFlight, "8", BatchSize, "1", OrderBy, "order_id"), recs(4, 4)
	for i := range records {
		row, kind := fmt.Sprintf(`"id":"%d","order_id":"%[1]d"`, i), "INSERT"
		if i == 1 {
			row, kind = `"id":"1"`, "DELETE"
		}
		records[i].Value = fmt.Appendf(nil, `{"data":[{%s}],"database":"d","table":"lines",
			"mysqlType":{"id":"int","order_id":"int"},"pkNames":["id"],"isDdl":false,"type":%q}`, row, kind)
	}
	records[3].Topic, records[3].Origin = "other", "t"
	k.SendAhead(records, false)
	awaitIdle(t, k, r, 1, "0 3")
	release()
	awaitIdle(t, k, r, 0, "0 1 2 3")
}

func TestBlamedRecordHoldsItsKey(t *testing.T) {
	t.Parallel()
	r := receive(t, func(_ int, q request, w http.ResponseWriter) {
		if q.items[0].Value.N == 1 {
			w.WriteHeader(http.StatusBadRequest)
		}
	})
	k, records := open(t, r.URL, InFlight, "4", BatchSize, "1"), recs(5, 2)
	k.SendAhead(records, false)
	awaitIdle(t, k, r, 0, "0 1 2 4")
	if blamed := connectors.Blamed(k.Put(t.Context(), records[:3])); len(blamed) != 1 || blamed[0].Index != 1 {
		t.Fatalf("blamed are %v", blamed)
	}
	drive(t, k, records[:1]) // as before the task fails
	awaitIdle(t, k, r, 0, "0 1 2 4")
	k.Answered(records[2:]) // as after a tolerated error
	awaitIdle(t, k, r, 0, "0 1 2 3 4")
}

func TestTooManyRequests(t *testing.T) {
	t.Parallel()
	r := receive(t, func(n int, _ request, w http.ResponseWriter) {
		if n > 4 {
			<-t.Context().Done()
		}
		w.Header().Set("Retry-After", "120")
		w.WriteHeader(http.StatusTooManyRequests)
	})
	k, records := open(t, r.URL, InFlight, "4", BatchSize, "1", contract.PipelineKey, "shop"), recs(9, 9)
	began := time.Now()
	k.SendAhead(records[:4], false)
	awaitIdle(t, k, r, 0, "0 1 2 3")
	if wait := k.sender.startRequests(t.Context()).Sub(began); wait < 120*time.Second {
		t.Errorf("the first retry is due after %v", wait)
	}
	if !strings.Contains(k.Trouble(), "429 Too Many Requests") {
		t.Errorf("the status has %q", k.Trouble())
	}
	k.SendAhead(records[4:], false)
	awaitIdle(t, k, r, 1, "0 1 2 3 4")
}

func TestAnswerOutlastsRecall(t *testing.T) {
	t.Parallel()
	k := open(t, receive(t, nil).URL)
	if err := k.Put(t.Context(), recs(2, 2)); err != nil {
		t.Fatal(err)
	}
	if _, err := k.Recall(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got := k.Answer(1); got.Attempts != 1 || got.Text != "200 OK" {
		t.Errorf("got %+v", got)
	}
}
