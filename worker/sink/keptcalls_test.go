package sink

import (
	"context"
	"errors"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

var rowValue = regexp.MustCompile(`"v":"(\w\d)"`)

// paidService is a destination that notes each row. The first call of x1 fails after release, and h1
// waits for answer.
type paidService struct {
	*slowStep
	answer chan struct{}
}

func (s paidService) Apply(ctx context.Context, in []kafka.Fetched) ([]pipe.Outcome, error) {
	out := slices.Repeat([]pipe.Outcome{{Action: pipe.Keep}}, len(in))
	for i := range in {
		for _, match := range rowValue.FindAllStringSubmatch(string(in[i].Value), -1) {
			s.mu.Lock()
			s.calls = append(s.calls, match[1])
			s.mu.Unlock()
			wait := s.answer
			if match[1] == "x1" && !s.flaked.Swap(true) {
				wait, out[i] = s.release, pipe.Outcome{Action: pipe.Fail, Reason: "timeout"}
			} else if match[1] != "h1" {
				continue
			}
			select {
			case <-wait:
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		}
	}
	return out, nil
}

// sendRows writes a transaction for each entry. Its rows are joined by "+", and begin with their keys.
func (r *rig) sendRows(entries string) {
	var msgs []kafka.Message
	for entry := range strings.FieldsSeq(entries) {
		var rows []string
		for row := range strings.SplitSeq(entry, "+") {
			rows = append(rows, `{"id":"`+row[:1]+`","v":"`+row+`"}`)
		}
		value := `{"data":[` + strings.Join(rows, ",") + `],"database":"d","isDdl":false,` +
			`"mysqlType":{"id":"text","v":"text"},"old":null,"pkNames":["id"],"table":"a","type":"INSERT"}`
		headers := []kafka.Header{tableevent.Label{Topic: "a", Table: "a"}.Header()}
		msgs = append(msgs, kafka.Message{Topic: "s1", Value: []byte(value), Headers: headers}, tableevent.Commit("s1"))
	}
	r.must(errors.Join(r.producer.Send(r.t.Context(), msgs), r.producer.Commit(r.t.Context())))
}

func TestCatchUpKeepsFinishedCalls(t *testing.T) {
	for _, c := range []struct{ name, sent, before, retried, after string }{
		{"finished", "x1 a1 b1+c1 x2 a2", "a1 a2 b1 c1 x1", "", "a1 a2 b1 c1 x1 x1 x2"},
		{"open", "x1 h1 a1 h2", "a1 h1 x1", "a1 h1 x1 x1", "a1 h1 h2 x1 x1"},
		{"partly called", "x1 x2+a1 a2+b1 b2 c1", "a1 a2 b1 b2 c1 x1", "", "a1 a1 a2 a2 b1 b1 b2 b2 c1 x1 x1 x2"},
	} {
		t.Run(c.name, func(t *testing.T) {
			r, step := newStepRig(t)
			s := paidService{step, make(chan struct{})}
			r.step.Plan.Open = func(context.Context) (pipe.Function, error) { return s, nil }
			r.step.Destination, r.step.OrderBy, r.deps.Settings.MaxBytes = true, []string{"id"}, 1<<20
			r.start()
			r.sendRows(c.sent)
			r.await("calls before the failure", c.before, s.called)
			close(s.release)
			if c.retried != "" {
				r.await("the retry", c.retried, s.called)
			}
			close(s.answer)
			r.await("the rows", strings.ReplaceAll(c.sent, "+", " "), func() (rows []string) {
				r.with(func() {
					for _, match := range rowValue.FindAllStringSubmatch(strings.Join(slices.Concat(r.commits...), ""), -1) {
						rows = append(rows, match[1])
					}
				})
				return rows
			})
			r.stop()
			if got := strings.Join(s.called(), " "); got != c.after {
				t.Errorf("the calls are %s, want %s", got, c.after)
			}
			last := map[byte]string{}
			for _, row := range s.calls {
				last[row[0]] = row
			}
			if slices.ContainsFunc(s.calls, func(row string) bool { return row > last[row[0]] }) {
				t.Errorf("the service ends with an older change: %v", s.calls)
			}
		})
	}
}
