package httpsink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
	"github.com/millrace/millrace/internal/function/dispatch"
)

// batch is a list of items with at most one request in flight.
type batch struct {
	// open are the items that still block their keys. The sender's lock guards them.
	open []*item
	// parts are the next requests. There are several during the search for a rejected item.
	parts []part
	// isSuspect is true once the batch has used up its retries with an error that an item may cause.
	isSuspect bool
	// notBefore is the end of the wait after an error that concerns all requests.
	notBefore time.Time
	// sent are the items of the last request. status is that of its response, or 0.
	sent   []*item
	status int
}

// part is the content of a request.
type part struct {
	items             []*item
	failures, retries int
}

// outcome is the result of one request.
type outcome struct {
	// result says whether and when the batch needs another request.
	result   dispatch.Result
	accepted []*item
	blamed   map[*item]error
	// err is a failure that is no record's fault.
	err error
}

// attempt sends the batch's next request, and prepares the one after it.
func (b *batch) attempt(ctx context.Context, t *task) (o outcome) {
	o.result.Verdict = dispatch.Repeat
	defer func() {
		if p := recover(); p != nil { // I9: on this goroutine it would end the node
			o.err = fmt.Errorf("panic: %v", p)
		}
	}()
	p := &b.parts[0]
	resp, err := t.send(ctx, p.items)
	b.sent, b.status = p.items, 0
	if err == nil {
		b.status = resp.Status
	}
	if ctx.Err() != nil {
		o.err = ctx.Err()
		return o
	}
	passing := t.client.Passing(resp, err)
	if err == nil {
		err = resp.Error(t.place(p.items))
	}
	mayBeContent := passing && webclient.MayBeContent(err)
	isLastAttempt := p.failures >= p.retries || b.isSuspect || t.TriesOnce()
	maySuspect := t.MaySuspect() && (!t.hasLimitRule || t.blame && t.TriesOnce())
	switch {
	case err == nil:
		return b.readReport(t, resp)
	case mayBeContent && maySuspect && isLastAttempt:
		b.isSuspect = true
		if !t.blame {
			err = t.client.Suspect(err, resp)
		}
		return b.halve(t, err, false)
	case !passing && t.mayConcernOneRow(err):
		return b.halve(t, t.client.Suspect(err, resp), false)
	case passing && p.failures < p.retries:
		o.result = p.retry(t, resp, err)
		if !mayBeContent {
			b.notBefore = time.Now().Add(o.result.After)
		}
		return o
	}
	status, answered := errors.AsType[*webclient.StatusError](err)
	_, broken := errors.AsType[*webclient.BrokenError](err)
	reached := answered || broken
	switch {
	case answered && webclient.RefusesContent(status.Status) && !passing, passing && t.blame && reached:
		return b.halve(t, err, passing)
	case passing:
		o.err = connectors.Retriable(fmt.Errorf("%d attempts: %w", p.failures+1, err))
	case answered:
		o.err = configdef.Errorf("%w%s", err, wayOut(status.Status))
	default:
		o.err = err
	}
	p.failures = 0 // for errors.retry.timeout
	return o
}

// mayConcernOneRow reports whether the worker should hold back a row for a status that usually concerns
// all requests. An API may not find the row's object, and a firewall may forbid its content.
func (t *task) mayConcernOneRow(err error) bool {
	answer, ok := errors.AsType[*webclient.StatusError](err)
	if _, isLogin := errors.AsType[*webclient.LoginError](err); !ok || isLogin || !t.MaySuspect() {
		return false
	}
	switch answer.Status {
	case http.StatusNotFound, http.StatusGone:
		return true
	case http.StatusForbidden:
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.accepted > 0 || t.TriesOnce()
	}
	return false
}

func (p *part) retry(t *task, resp *webclient.Response, why error) dispatch.Result {
	t.noteRetry(why)
	p.failures++
	return dispatch.Result{Verdict: dispatch.Retry, After: t.client.Pause(p.failures-1, resp)}
}

// readReport handles a successful response, which may name failed items. Those are sent again with
// the later items of their keys, so that each key's last item arrives last (I4).
func (b *batch) readReport(t *task, resp *webclient.Response) (o outcome) {
	p := &b.parts[0]
	failed, err := t.failures(p.items, resp)
	if err == nil && len(failed) == 0 {
		t.noteAccepted(len(p.items))
		o.accepted, b.parts = p.items, b.parts[1:]
		if len(b.parts) > 0 {
			o.result.Verdict = dispatch.Repeat
		}
		return o
	}
	endpoint, sent := webclient.Endpoint(t.place(p.items)), p.items
	if err != nil {
		return outcome{result: dispatch.Result{Verdict: dispatch.Repeat}, err: fmt.Errorf("%s: %w", endpoint, err)}
	}
	var behind keySet
	p.items = nil
	for _, it := range sent {
		if failed[it] == nil && !behind.blocks(it.order) {
			o.accepted = append(o.accepted, it)
			continue
		}
		behind.add(it.order)
		p.items, err = append(p.items, it), cmp.Or(err, failed[it])
	}
	if len(o.accepted) > 0 {
		t.noteAccepted(len(o.accepted))
	}
	if p.failures < p.retries && !t.TriesOnce() {
		err = fmt.Errorf("%s accepted %d of %d items: %w", endpoint, len(sent)-len(failed), len(sent), err)
		o.result = p.retry(t, resp, err)
		return o
	}
	for it, cause := range failed {
		failed[it] = fmt.Errorf("%s: %w", endpoint, cause)
	}
	o.blamed = failed
	return o
}

// halve searches for the item that the endpoint rejects. If the error may pass, a single item gets all
// its retries before it is blamed.
func (b *batch) halve(t *task, why error, passing bool) outcome {
	t.moved() // each half may take as long as a request
	items := b.parts[0].items
	if len(items) == 1 {
		return outcome{blamed: map[*item]error{items[0]: why}}
	}
	halves := []part{{items: items[:len(items)/2]}, {items: items[len(items)/2:]}}
	for i := range halves {
		if !passing || len(halves[i].items) == 1 {
			halves[i].retries = t.client.Retries
		}
	}
	b.parts = slices.Concat(halves, b.parts[1:])
	return outcome{result: dispatch.Result{Verdict: dispatch.Repeat}}
}
