package runner

import (
	"log/slog"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/connectors"
)

// Findings reach the leader without secrets and within a bound, until their check withdraws them.
func TestFindings(t *testing.T) {
	t.Parallel()
	p, log := NewProgress(), slog.New(slog.DiscardHandler)
	p.Hide(func(s string) string { return strings.ReplaceAll(s, "hunter2", "[hidden]") })
	p.setFindings(log, "grants", []connectors.Finding{{Table: "a.\xff", Message: "hunter2 is refused", Fix: "grant"}})
	p.setFindings(log, "keys", make([]connectors.Finding, findingsMax+4))
	m := p.Message()
	if len(m.Findings) != findingsMax+1 || m.Findings[0].Message != "[hidden] is refused" ||
		!strings.Contains(m.Findings[findingsMax].Message, "5 more") ||
		!strings.Contains(m.Detail[NoticeDetail], "refused; grant") {
		t.Errorf("%d findings: %v", len(m.Findings), m.Detail)
	}
	if _, err := proto.Marshal(m); err != nil {
		t.Error(err)
	}
	p.setFindings(log, "keys", nil)
	if m := p.Message(); len(m.Findings) != 1 {
		t.Errorf("after a check has withdrawn its findings: %v", m.Findings)
	}
}

// The delay of a task that was idle begins with its new input, not with its last record.
func TestDelayAfterIdleTime(t *testing.T) {
	t.Parallel()
	const hour = 3600_000
	p := NewProgress()
	p.Newest(time.Now().UnixMilli() - hour)
	if p.Lag(1); p.Message().LagMs < hour {
		t.Errorf("a task that starts behind: %d ms", p.Message().LagMs)
	}
	p.Lag(0)
	if p.Lag(1); p.Message().LagMs >= hour {
		t.Errorf("a task that was idle: %d ms", p.Message().LagMs)
	}
}

// The leader would show a table as streaming if the bound hid all its findings.
func TestEachTableKeepsAFinding(t *testing.T) {
	t.Parallel()
	const tables = 2 * findingsMax
	var found []connectors.Finding
	for i := range 2 * tables {
		found = append(found, connectors.Finding{Table: strconv.Itoa(i % tables), Code: connectors.CodeRowsParked})
	}
	p := NewProgress()
	p.advisor.Connector = "copy"
	p.setFindings(slog.New(slog.DiscardHandler), "parked", found)
	shown := p.Message().Findings
	if len(shown) != tables+1 || shown[tables-1].Table != strconv.Itoa(tables-1) {
		t.Errorf("%d findings, want one for each of %d tables and the count of the others", len(shown), tables)
	}
	if fix := shown[len(shown)-1].Fix; fix != "see millrace connector logs copy" {
		t.Errorf("the advice is %q", fix)
	}
	p.advisor.Pipeline = "shop"
	if fix := p.Message().Findings[tables].Fix; fix != "see millrace pipeline logs shop" {
		t.Errorf("the advice for a pipeline is %q", fix)
	}
}
