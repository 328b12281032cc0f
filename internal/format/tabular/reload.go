package tabular

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/versioned"
)

// reload reads the kept records again with a second task. It stores no position, and starts again
// after a crash. The first task waits meanwhile. It then repeats the records behind its own
// position, so each key ends with its latest version.
type reload struct {
	load
	// input is nil if the task reads whole deliveries.
	*input
}

var errNoReload = errors.New("the source cannot read its records again, so the copies keep their rows as they are")

// checkReload returns why a user's reload of some tables would do nothing.
func (t *task) checkReload(expressions []string) error {
	tables, err := compile(expressions...)
	switch {
	case err != nil:
		return fmt.Errorf("data-collections: %w", err)
	case !t.rereads:
		return errNoReload
	}
	for _, table := range t.all() {
		if len(table.Key) == 0 && t.complete == "" && matches(tables, table.id()) {
			return fmt.Errorf("table %s has no key, so a reload would add its rows a second time; declare its key first",
				table.id())
		}
	}
	return nil
}

// openSecond opens a task that reads from the beginning, and asks for its end. The caller closes
// it, also after an error.
func (t *task) openSecond(ctx context.Context) (*input, error) {
	table := versioned.Table{Once: true}
	if len(t.state.Reloads) > 0 {
		table.From = t.state.Reloads[0].From
	}
	tc, in := t.tc, t.newInput(table)
	tc.Offset = func(context.Context, map[string]any) (map[string]any, error) { return nil, nil }
	tc.Report, tc.Findings = func(map[string]string) {}, nil
	if err := in.Open(ctx, tc); err != nil {
		return in, err
	}
	in.drain()
	return in, nil
}

// openTimeMax bounds the start of a reload's task, which outlasts the context of a poll.
const openTimeMax = time.Minute

// stepReload returns the next batch of the first waiting reload, or nil after a short wait.
func (t *task) stepReload(ctx context.Context) (*connectors.Batch, error) {
	if t.reload == nil {
		return t.beginReload(ctx)
	}
	read, err := t.reload.poll(ctx)
	if read == nil || err != nil {
		return nil, err
	}
	b := &connectors.Batch{Records: read.Records, Release: read.Release}
	if err := t.convert(b, &t.reload.load); err != nil || !read.Drained {
		return b, err
	}
	t.correctTypes(b)
	t.describeAll(b, &t.reload.load)
	err = t.reload.Close()
	t.reload, t.state.Reloads, t.unsaved = nil, t.state.Reloads[1:], true
	return b, err
}

// correctTypes applies the types that a user's reload has found, and asks for the rows again.
func (t *task) correctTypes(b *connectors.Batch) {
	for _, corrected := range t.endTrials() {
		t.announce(b, corrected, nil, false)
		t.askReloadOf(corrected.id())
	}
}

// announceReload begins the first waiting reload in an empty batch. It drops a reload without a table,
// and returns nil.
func (t *task) announceReload(b *connectors.Batch) (*load, error) {
	request := t.state.Reloads[0]
	tables, err := compile(request.Tables)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", connectors.ReloadRequestsKey, err)
	}
	l := t.limit(&load{id: rand.Text(), tables: tables, sinks: request.For, terms: request.terms()})
	if request.Confirmed && request.For == "" {
		t.beginTrials(l)
	}
	for _, table := range t.all() {
		if t.selects(table.id()) && l.covers(table) {
			t.announce(b, table, l, true)
		}
	}
	if only := t.onlyTable(); only != "" && len(b.Records) == 0 && (t.table(only) != nil || !matches(tables, only)) {
		t.state.Reloads, t.unsaved = t.state.Reloads[1:], true
		return nil, nil
	}
	return l, nil
}

func (t *task) beginReload(ctx context.Context) (*connectors.Batch, error) {
	b := &connectors.Batch{}
	l, err := t.announceReload(b)
	if l == nil {
		return b, err
	}
	opening, cancel := context.WithTimeout(context.WithoutCancel(ctx), openTimeMax)
	defer cancel()
	defer context.AfterFunc(ctx, func() {
		if errors.Is(ctx.Err(), context.Canceled) {
			cancel()
		}
	})()
	in, err := t.openSecond(opening)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cannot read the records again: %w", err), in.Close())
	}
	t.reload = &reload{*l, in}
	return b, nil
}
