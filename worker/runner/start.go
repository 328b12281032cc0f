package runner

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/kafka/ledger"
)

// What the loops of sources, sinks and transforms do alike when an attempt of a task begins.

// Producer makes the task's producer with the transactional id; empty: without transactions. An older owner of the id
// is fenced then, and its open transaction decided, so read the offsets to go on from after it (I1, I3). The caller
// calls end when the attempt is over.
func (d Deps) Producer(ctx context.Context, id string, o kafka.ProducerOptions) (p *kafka.Producer, end func(),
	err error,
) {
	if err := d.Lease.Check(); err != nil { // I1: who has no lease fences nobody
		return nil, nil, connectors.Retriable(err)
	}
	o.MayFence = func() error { return connectors.Retriable(d.Lease.Check()) }
	o.Compression, o.Tally = d.Settings.Compression, d.Settings.Ledger != ""
	if p, err = kafka.NewProducer(ctx, d.Kafka, id, o); err != nil {
		return nil, nil, err
	}
	d.Progress.Protocol(p.Protocol())
	undo := d.Live.OnCut(func() { _ = p.Close() })
	return p, func() {
		undo()
		p.End(ctx)
	}, nil
}

// Book opens the task's ledger; nil: it keeps none. The ledger does not count what goes to the topic leave.
func (d Deps) Book(ctx context.Context, a *kafka.Admin, leave string) (*ledger.Book, error) {
	if d.Settings.Ledger == "" {
		return nil, nil
	}
	return ledger.Open(ctx, a, ledger.Options{
		Topic: d.Settings.Ledger, Connector: d.Connector, Task: d.Task, Epoch: d.Epoch, Leave: leave,
	})
}

// Open has open open the connector's task, with what it learns about itself.
func (d Deps) Open(open func(connectors.TaskContext) error) error {
	defer d.Live.Call(WaitOpen)()
	log, opened := d.Opening()
	defer opened()
	var gaps func(connectors.Gap)
	if d.Pipeline != "" {
		gaps = d.Progress.setGap
	}
	return open(connectors.TaskContext{
		Connector: d.Connector, Task: d.Task, Tasks: d.Tasks, Epoch: d.Epoch, Config: d.Config, ClusterID: d.ClusterID,
		Logger: log, Report: d.Progress.Report, Moved: d.Live.Moved, Refused: d.Live.Refused,
		SchemaChanged: d.Progress.SchemaChanged, Marks: d.Progress.markTables,
		Gaps: gaps, MissedDeletes: d.Progress.setMissedDeletes,
		Findings: func(check string, findings []connectors.Finding) {
			d.Progress.setFindings(d.Logger, check, findings)
		},
	})
}
