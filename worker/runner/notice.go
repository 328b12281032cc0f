package runner

import (
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/spread"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// NoticeDetail is the detail of a task's progress that has what people should know though the task works.
const NoticeDetail = "notice"

// noticesMax bounds how many are shown (I8); the log has all.
const noticesMax = 5

// Opening returns the logger for a connector that opens. What it warns of until opened is called is also shown in
// status: that no table matches the config, for example, is no failure, and nobody would look for it in the log.
func (d Deps) Opening() (log *slog.Logger, opened func()) {
	d.Progress.forget()
	over := &atomic.Bool{}
	return slog.New(noticing{Handler: d.Logger.Handler(), d: d, over: over}), func() { over.Store(true) }
}

// noticing hands on what it gets, and shows warnings in status.
type noticing struct {
	slog.Handler
	d    Deps
	over *atomic.Bool
}

func (n noticing) Enabled(ctx context.Context, level slog.Level) bool {
	return n.Handler.Enabled(ctx, level) || level >= slog.LevelWarn && !n.over.Load()
}

func (n noticing) Handle(ctx context.Context, r slog.Record) error {
	if r.Level >= slog.LevelWarn && !n.over.Load() {
		text := r.Message
		r.Attrs(func(a slog.Attr) bool {
			text += ", " + a.Key + " " + a.Value.String()
			return true
		})
		n.d.Progress.Notice(text)
	}
	if !n.Handler.Enabled(ctx, r.Level) {
		return nil
	}
	return n.Handler.Handle(ctx, r)
}

func (n noticing) WithAttrs(attrs []slog.Attr) slog.Handler {
	n.Handler = n.Handler.WithAttrs(attrs)
	return n
}

func (n noticing) WithGroup(name string) slog.Handler {
	n.Handler = n.Handler.WithGroup(name)
	return n
}

// Unwrap returns the handler behind this one.
func (n noticing) Unwrap() slog.Handler { return n.Handler }

// forget begins the list of notices anew.
func (p *Progress) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.notices, p.findings, p.marked = nil, nil, nil
	if p.streams != nil { // a token must not outlast the findings that precede it
		p.streams = &clusterv1.StreamProgress{Tables: p.streams.Tables}
	}
}

// Notice adds a sentence to what status shows beside the task's own details.
func (p *Progress) Notice(text string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.notices) < noticesMax && !slices.Contains(p.notices, text) {
		p.notices = append(p.notices, p.hide(text))
	}
}

// SavedRows replaces the guard.Report in the details.
func (p *Progress) SavedRows(r guard.Report) {
	text := ""
	if len(r.Tables)+len(r.Results)+len(r.Unswept) > 0 {
		encoded, _ := json.Marshal(r) // it has only text and numbers
		text = string(encoded)
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.savedRows = text
}

// Spread replaces the spread.Report in the details.
func (p *Progress) Spread(r spread.Report) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.spread = r
}

// details returns what the task says of itself, notices included. With mu held.
// It repeats the findings, for leaders and clients that know only this detail.
func (p *Progress) details(findings []*clusterv1.Finding) map[string]string {
	notices := slices.Clone(p.notices)
	for _, f := range findings[:min(len(findings), findingsMax)] {
		notices = append(notices, f.Message+"; "+f.Fix)
	}
	if len(notices)+len(p.discards)+len(p.savedRows)+len(p.spread) == 0 {
		return p.detail
	}
	out := maps.Clone(p.detail)
	if out == nil {
		out = map[string]string{}
	}
	if len(notices) > 0 {
		out[NoticeDetail] = strings.Join(notices, "; ")
	}
	if p.savedRows != "" {
		out[guard.ReportDetail] = p.savedRows
	}
	if p.spread != "" {
		out[spread.Detail] = string(p.spread)
	}
	p.discards.Report(out)
	return out
}
