package pipelinecheck

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/verify/remote"
)

// executor carries out the orders of one link on a worker.
type executor struct {
	link    *remote.Link
	service *Service
	step    atomic.Pointer[func() string]

	mu      sync.Mutex // is held during an order, and guards: all below
	session *session
	// check is nil for the controller's jobs. mirrors has the pairs of a cut-over.
	check   *checkRun
	mirrors map[tableID]*pair
}

// Serve makes a worker carry out the leader's orders on a link. own needs only the fields Node, Log,
// Steps and Kafka.
func Serve(l *remote.Link, own Cluster) {
	x := &executor{link: l, service: New(own.withLeaderLink(l))}
	orderStep.Answer(l, func(none) (string, error) {
		if step := x.step.Load(); step != nil {
			return (*step)(), nil
		}
		return "", nil
	})
	execute(x, orderOpen, x.open)
	execute(x, orderBatch, x.work)
	execute(x, orderVerify, x.verify)
	execute(x, orderChanges, x.findChanges)
	execute(x, orderCompare, x.compare)
	execute(x, orderPreview, x.preview)
	execute(x, orderTrace, x.trace)
	serveProbes(l)
}

// execute sets the handler of an order. It removes this node's secrets from the errors.
func execute[In, Out any](x *executor, order remote.Method[In, Out], run func(context.Context, In) (Out, error)) {
	order.Handle(x.link, func(ctx context.Context, in In) (Out, error) {
		x.mu.Lock()
		defer x.mu.Unlock()
		defer x.step.Store(nil)
		out, err := run(ctx, in)
		if err != nil {
			err = errors.New(x.session.explain(err))
		}
		return out, err
	})
}

// open connects to the pipeline's ends, and returns the failures that another node may not have.
func (x *executor) open(ctx context.Context, r openRequest) (unreached []string, _ error) {
	cluster, p := &x.service.cluster, r.Pipeline.unpack()
	cluster.leaderAhead = time.Until(r.Now)
	if r.IsPreview {
		x.session = cluster.openSources(kafka.WithHome(ctx, cluster.Kafka()), p)
	} else {
		x.session = cluster.open(ctx, p)
	}
	x.link.Cleanup(x.session.close)
	x.session.step = func(step func() string) { x.step.Store(&step) }
	if r.Check != nil {
		x.check = x.service.newCheckRun(x.session, *r.Check)
	}
	for _, e := range x.session.ends {
		if e.err != nil && !errors.Is(e.err, errIncomparable) && (r.IsPreview || e.hasTables()) {
			unreached = append(unreached, x.session.explain(e.err))
		}
	}
	slices.Sort(unreached)
	return unreached, nil
}

func (e *end) hasTables() bool {
	if e.Role == api.RoleSource {
		return !e.AsSource().Records
	}
	return !e.AsTarget().Events
}

func (x *executor) work(ctx context.Context, batch control.Batch) (none, error) {
	defer x.session.closeSteps() // a function on another worker needs the link for its end
	x.service.work(ctx, x.session, batch)
	return none{}, nil
}

func (x *executor) verify(ctx context.Context, _ none) ([]api.TableProof, error) {
	defer x.session.closeSteps()
	err := x.check.verify(ctx)
	return x.check.out.Tables, err
}

func (x *executor) preview(ctx context.Context, in api.PreviewRequest) (*api.PipelinePreview, error) {
	defer x.session.closeSteps()
	return x.session.preview(kafka.WithHome(ctx, x.service.cluster.Kafka()), in)
}

// findMirrors returns the worker's pairs for those of the leader's survey.
func (x *executor) findMirrors(ctx context.Context, ids []tableID) (pairs []*pair, _ error) {
	if x.mirrors == nil {
		x.mirrors = map[tableID]*pair{}
		// The leader may have listed the table of an online schema change before the source named it.
		for _, p := range x.session.surveyWithHelpers(ctx) {
			x.mirrors[p.id] = p
		}
	}
	for _, id := range ids {
		p := x.mirrors[id]
		if p == nil {
			return nil, fmt.Errorf("the source has dropped or renamed table %s; run the command again", id.table)
		}
		if p.err != nil {
			return nil, p.err
		}
		pairs = append(pairs, p)
	}
	return pairs, nil
}

func (x *executor) findChanges(ctx context.Context, ids []tableID) (map[tableID]changeSummary, error) {
	pairs, err := x.findMirrors(ctx, ids)
	if err != nil {
		return nil, err
	}
	if err := x.check.findChanges(ctx, pairs); err != nil {
		return nil, err
	}
	found := map[tableID]changeSummary{}
	for id, c := range x.check.changes {
		found[id] = changeSummary{Since: c.since, End: c.end, Count: c.count, Whole: c.whole, Always: c.always}
	}
	return found, nil
}

func (x *executor) compare(ctx context.Context, r compareRequest) (compareResponse, error) {
	pairs, err := x.findMirrors(ctx, r.IDs)
	if err != nil {
		return compareResponse{}, err
	}
	x.check.quiet, x.check.out.Tables = r.Quiet, nil
	err = x.check.compareAll(ctx, pairs)
	found := compareResponse{Tables: x.check.out.Tables, Holds: map[tableID]bool{}}
	for id, result := range x.check.results {
		found.Holds[id] = result.holds()
	}
	return found, err
}
