package webclient

import (
	"errors"
	"net/http"
	"sync/atomic"

	"github.com/millrace/millrace/connectors"
)

// Probing implements connectors.Prober for a sink that embeds it. It is safe for concurrent use.
type Probing struct{ allowed, once atomic.Bool }

// Probe implements connectors.Prober.
func (p *Probing) Probe(once bool) {
	p.allowed.Store(true)
	p.once.Store(once)
}

// MaySuspect reports whether the worker accepts a connectors.SuspectError.
func (p *Probing) MaySuspect() bool { return p.allowed.Load() }

// TriesOnce reports whether a suspect gets no retries.
func (p *Probing) TriesOnce() bool { return p.once.Load() }

// MayBeContent reports whether a request's content can be the cause of a temporary error: the endpoint
// has got the request, and has failed or given no answer.
func MayBeContent(err error) bool {
	if _, isLogin := errors.AsType[*LoginError](err); isLogin {
		return false
	}
	if status, ok := errors.AsType[*StatusError](err); ok {
		return status.Status >= http.StatusInternalServerError
	}
	_, broken := errors.AsType[*BrokenError](err)
	return broken
}

// Suspect returns the blame for such an error. resp may be nil.
func (c *Client) Suspect(err error, resp *Response) error {
	suspect := &connectors.SuspectError{Err: err}
	if resp != nil {
		suspect.RetryAfter = min(retryAfter(resp.Header.Get("Retry-After")), c.WaitMax)
	}
	return suspect
}
