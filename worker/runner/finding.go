package runner

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/telemetry/health"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// findingsMax bounds the findings in a status (I8). Beyond it, only the first finding of each table
// and code is shown, because the table's state depends on that. The log has all findings.
const findingsMax = 100

// Advise sets how the commands in fixes are worded.
func (p *Progress) Advise(a health.Advisor) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.advisor = a
}

// NoteSource notes the source connector of a table, for the command that reloads it. Without a
// table, it notes that of all other tables.
func (p *Progress) NoteSource(table, connector string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.sources == nil {
		p.sources = map[string]string{}
	}
	p.sources[table] = connector
}

// fix returns the whole fix of a finding. The caller holds mu.
func (p *Progress) fix(f connectors.Finding) string {
	f.Source = cmp.Or(f.Source, p.sources[f.Table], p.sources[""])
	return p.advisor.Fix(f)
}

// wayOut returns the last line of a trace whose error has an action.
func (p *Progress) wayOut(action connectors.Action) string {
	if action == "" {
		return ""
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.advisor.Failure(action) + "\n"
}

// markTables replaces the tables that have a mark.
func (p *Progress) markTables(mark connectors.TableMark, tables []string) {
	list := &clusterv1.TableNames{}
	for _, name := range tables {
		list.Names = append(list.Names, valid(name))
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.marked == nil {
		p.marked = map[string]*clusterv1.TableNames{}
	}
	if p.marked[string(mark)] = list; len(tables) == 0 {
		delete(p.marked, string(mark))
	}
}

// setFindings replaces the findings of a check, and logs each new finding once.
func (p *Progress) setFindings(log *slog.Logger, check string, findings []connectors.Finding) {
	p.mu.Lock()
	defer p.mu.Unlock()
	hidden := make([]connectors.Finding, len(findings))
	known := make(map[connectors.Finding]bool, len(p.findings[check]))
	for _, f := range p.findings[check] {
		known[f] = true
	}
	for i, f := range findings {
		f = f.Redact(p.hide)
		hidden[i] = f
		if !known[f] {
			log.Warn("the connector has found a problem", "problem", f.Message, "fix", p.fix(f), "code", f.Code)
		}
	}
	if p.findings == nil {
		p.findings = map[string][]connectors.Finding{}
	}
	p.findings[check] = hidden
}

// shownFindings returns the findings of all checks, in the order of the checks' names. The caller holds mu.
func (p *Progress) shownFindings() (list []*clusterv1.Finding) {
	type subject struct {
		table string
		code  connectors.Code
	}
	total, shown := 0, map[subject]bool{}
	for _, check := range slices.Sorted(maps.Keys(p.findings)) {
		all := p.findings[check]
		total += len(all)
		for _, f := range all {
			about := subject{f.Table, f.Code}
			if len(list) >= findingsMax && shown[about] {
				continue
			}
			shown[about] = true
			list = append(list, &clusterv1.Finding{
				Table: valid(f.Table), Message: valid(f.Message), Fix: valid(p.fix(f)),
				Code: valid(string(f.Code)), Action: valid(string(f.Action)), Mentions: health.MentionsMessage(f.Mentions),
			})
		}
	}
	if total > len(list) {
		list = append(list, &clusterv1.Finding{
			Code:    string(connectors.CodeMoreFindings),
			Message: fmt.Sprintf("the task has %d more findings", total-len(list)),
			Fix:     "see " + p.advisor.LogsCommand(),
		})
	}
	return list
}

// valid replaces invalid UTF-8, because protobuf would refuse the whole heartbeat.
func valid(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }
