package source

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/worker/internal/txcontext"
	"github.com/millrace/millrace/worker/runner"
)

const (
	contextCheck = "context of transactions"
	// contextFindingTime is how long the status shows an incomplete context. Nothing can repair one.
	contextFindingTime = time.Hour
)

// poller is the part of a source task that gives batches.
type poller interface {
	Poll(ctx context.Context) (*connectors.Batch, error)
}

// contextPoller gives the batches of a task with the contexts of their transactions.
type contextPoller struct {
	task        poller
	setFindings func(check string, findings ...connectors.Finding)
	attacher    txcontext.Attacher
	ready       []*connectors.Batch
	// failed is the task's error, which follows the ready batches.
	failed error
	// reported is the time of the shown finding, or zero.
	reported time.Time
}

// withContexts returns the task itself, unless it reads contexts.
func withContexts(ctx context.Context, d runner.Deps, task poller, stored *offsets) (poller, error) {
	declared := d.Config[connectors.ContextTableKey]+d.Config[connectors.ContextPrefixKey] != ""
	if !declared || d.Settings.Stream == "" || d.Task > 0 {
		return task, nil
	}
	note, err := stored.of(ctx, txcontext.NotePartition())
	if err != nil {
		return nil, fmt.Errorf("cannot read the stored context of the open transaction: %w", err)
	}
	p := &contextPoller{task: task, setFindings: d.SetFindings}
	p.attacher = txcontext.Attacher{HeldBytesMax: txcontext.HeldBytesMax, Report: p.report}
	for name := range strings.SplitSeq(d.Config[connectors.ContextExcludeKey], ",") {
		if name = strings.TrimSpace(name); name != "" {
			p.attacher.Exclude = append(p.attacher.Exclude, name)
		}
	}
	p.attacher.Restore(note)
	return p, nil
}

// Poll implements poller.
func (p *contextPoller) Poll(ctx context.Context) (*connectors.Batch, error) {
	if !p.reported.IsZero() && time.Since(p.reported) > contextFindingTime {
		p.reported = time.Time{}
		p.setFindings(contextCheck)
	}
	for len(p.ready) == 0 {
		if p.failed != nil {
			return nil, p.failed
		}
		switch b, err := p.task.Poll(ctx); {
		case err == nil:
			p.ready = p.attacher.Add(b)
		case ctx.Err() != nil || connectors.IsRetriable(err): // the next poll or task completes the transaction
			return nil, err
		default:
			p.ready, p.failed = p.attacher.Flush(), err
		}
	}
	b := p.ready[0]
	p.ready[0], p.ready = nil, p.ready[1:]
	return b, nil
}

// report shows at most one finding a minute, because each transaction can have the same mistake.
func (p *contextPoller) report(f connectors.Finding) {
	if time.Since(p.reported) < time.Minute {
		return
	}
	p.reported = time.Now()
	f.Fix += ". This message ends an hour after the last such transaction"
	p.setFindings(contextCheck, f)
}
