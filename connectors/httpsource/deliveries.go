package httpsource

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/versioned"
)

// DeliveryTraits implements versioned.Source.
func (*source) DeliveryTraits(config map[string]string) versioned.Traits {
	value := func(key string) string { return strings.ToLower(strings.TrimSpace(config[key])) }
	switch mode := cmp.Or(value(Mode), modeNone); {
	case mode == modeTimestamp:
		return versioned.Traits{Obstacle: Mode + "=" + modeTimestamp}
	case value(Appends) == "true":
		return versioned.Traits{Obstacle: Appends + "=true"}
	default:
		return versioned.Traits{Rereads: true, Paged: mode != modeNone}
	}
}

// OpenDeliveries implements versioned.Source.
func (s *source) OpenDeliveries(_ context.Context, tc connectors.SourceContext) (versioned.Reader, error) {
	if err := s.configure(tc); err != nil {
		return nil, err
	}
	return &allPages{source: s, complete: tc.Config["table.complete"] != ""}, nil
}

// allPages reads an API from its first page to its last, and stores no position.
type allPages struct {
	*source
	complete bool
	// only is the latest response of an API without pages.
	only *webclient.Response
}

// Interval implements versioned.Reader.
func (a *allPages) Interval() time.Duration { return a.interval }

// Parts implements versioned.Reader. Only a single response has a version.
func (a *allPages) Parts(ctx context.Context) ([]versioned.Part, error) {
	part := versioned.Part{Name: webclient.Endpoint(a.url)}
	if a.mode != modeNone {
		return []versioned.Part{part}, nil
	}
	p := &position{Mode: a.mode, At: a.start}
	if a.only != nil {
		p.ETag, p.Modified = a.only.Header.Get("ETag"), modified(a.only.Header)
	}
	resp, err := a.ask(ctx, p)
	if err != nil {
		return nil, err
	}
	a.only = cmp.Or(resp, a.only)
	if a.only != nil {
		part.Version = mark(a.only.Body)
	}
	a.tell(p, false)
	return []versioned.Part{part}, nil
}

// Read implements versioned.Reader.
func (a *allPages) Read(ctx context.Context, part versioned.Part, emit func([]record.Record) error) error {
	p, visited := &position{Mode: a.mode, At: a.start}, map[string]bool{}
	for more := true; more; {
		page := mark([]byte(p.At))
		if visited[page] {
			return configdef.Errorf("%s: page %d leads back to an earlier page; check %s", part.Name, len(visited),
				configdef.Ref(NextCursor))
		}
		visited[page] = true
		var err error
		if p, more, err = a.readPage(ctx, p, emit); err != nil {
			return err
		}
		a.tell(p, more)
	}
	return nil
}

func (a *allPages) readPage(
	ctx context.Context, p *position, emit func([]record.Record) error,
) (next *position, more bool, err error) {
	resp := a.only
	if resp == nil {
		if resp, err = a.ask(ctx, p); resp == nil {
			return p, false, err
		}
	}
	items, next, more, err := a.advance(p, resp)
	if err == nil && len(items) == 0 && a.complete {
		err = a.checkEmpty(resp)
	}
	if err != nil {
		return nil, false, fmt.Errorf("%s: %w", webclient.Endpoint(a.url), err)
	}
	b, err := a.batch(items, next)
	if err != nil {
		return nil, false, err
	}
	a.records += int64(len(items))
	if !more && a.mode == modePage {
		// A missed page would delete its rows from a complete copy.
		if more, err = a.findHidden(ctx, next, a.complete); err != nil {
			return nil, false, err
		}
		if more { // the page now counts as full
			return a.readPage(ctx, p, emit)
		}
	}
	// An API may have smaller pages than paging.size asks for, so only an empty page is the last.
	return next, more || a.mode == modeOffset && len(items) > 0, emit(b.Records)
}

// checkEmpty tells an empty page from an error that comes with status 200.
func (a *allPages) checkEmpty(resp *webclient.Response) error {
	body := bytes.TrimSpace(resp.Body)
	if resp.Status == http.StatusNoContent || string(body) == "{}" {
		return nil
	}
	if _, err := webclient.Point(body, a.itemsAt); len(body) == 0 || errors.Is(err, webclient.ErrNothing) {
		return connectors.Retriable(fmt.Errorf("a response has no list at %s, so the delivery is incomplete", Items))
	}
	return nil
}
