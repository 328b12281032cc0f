package httpsource

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
)

const (
	// probeEvery is the number of polls between two probes of an unchanged end.
	probeEvery = 10
	// grownSizeMin is the smallest page size that the source asks for by itself.
	grownSizeMin = 100
	// cutCheck names the finding on a page that may be cut.
	cutCheck = "cut page"
)

// pageLimit learns how many items an API returns at most. An API may cut a response without any sign,
// and ignore or cap the size that the source asks for. Such a response looks like the end of the list.
type pageLimit struct {
	// largest is the most items in one response so far.
	largest int
	// proven, if set, is the size of a short page that another page has followed.
	proven int
	// probedAt and probedItems describe the end at the latest probe, and polls counts the polls since then.
	probedAt           string
	probedItems, polls int
}

// mayBeFull reports whether a response of so many items may have been cut.
func (l *pageLimit) mayBeFull(items int) bool { return items > 1 && items >= l.largest }

// isProbeDue reports whether the source should look behind an end of so many items. Probes count
// towards the API's quota, so an unchanged end of an unusual size gets few.
func (l *pageLimit) isProbeDue(at string, items int, isUrgent bool) bool {
	if !l.mayBeFull(items) {
		return false
	}
	l.polls++
	isKnown := at == l.probedAt && items == l.probedItems
	if isKnown && !isUrgent && !isUsualLimit(items) && l.polls < probeEvery {
		return false
	}
	l.probedAt, l.probedItems, l.polls = at, items, 0
	return true
}

func isUsualLimit(items int) bool {
	return slices.Contains([]int{10, 15, 20, 25, 30, 40, 50, 100, 200, 250, 300, 500, 1000, 2000, 5000, 10_000}, items)
}

// findHidden checks that a position is the end of the list. It reports whether the source should ask
// for that position again, because the next request will get further items.
func (s *source) findHidden(ctx context.Context, p *position, isUrgent bool) (more bool, err error) {
	switch {
	case s.mode == modePage && p.Seen < s.fullPage() && s.limit.isProbeDue(p.At, p.Seen, isUrgent):
		more, err = s.findNextPage(ctx, p)
	case s.mode == modeTimestamp && s.limit.isProbeDue(p.At, len(p.Marks), isUrgent):
		more, err = s.findItemsOfTime(ctx, p)
	}
	if more {
		p.ETag, p.Modified = "", ""
	}
	return more, err
}

// fullPage returns the number of items from which another page may follow.
func (s *source) fullPage() int {
	if s.limit.proven > 0 {
		return min(s.size, s.limit.proven)
	}
	return s.size
}

// findNextPage looks behind a page that is shorter than paging.size.
func (s *source) findNextPage(ctx context.Context, p *position) (bool, error) {
	page, err := number(p.At)
	if err != nil {
		return false, err
	}
	next, err := s.probe(ctx, strconv.FormatInt(page+1, 10))
	if len(next) == 0 {
		return false, err
	}
	own, err := s.probe(ctx, p.At) // it may have been filled meanwhile
	isRepeated := slices.ContainsFunc(own, func(item json.RawMessage) bool { return mark(item) == mark(next[0]) })
	if len(own) == 0 || isRepeated { // some APIs answer with the last page for all later ones
		return false, err
	}
	s.limit.proven = len(own)
	return true, nil
}

// findItemsOfTime looks behind a response whose items all have the position's time.
func (s *source) findItemsOfTime(ctx context.Context, p *position) (bool, error) {
	count := len(p.Marks)
	if s.sizeParameter != "" {
		size := s.size
		s.size = max(2*count, grownSizeMin, size)
		items, err := s.probe(ctx, s.timeToAsk(p.At))
		if err != nil || s.hasUnread(p, items) {
			return err == nil, err
		}
		s.size = size
	}
	isCut, err := s.hidesLaterItems(ctx, p)
	if err != nil {
		return false, err
	}
	endpoint := webclient.Endpoint(s.url)
	fix := configdef.Phrasef("set %s above %d, and %s to the API's name for it. If the API has no larger pages, "+
		"use another %s", configdef.Ref(Size), count, configdef.Ref(SizeParameter), Mode)
	if isCut || s.sizeParameter == "" && s.size > 0 && count >= s.size {
		return false, configdef.Errorf("%s: the source cannot get past the time %s, because its %d items fill a page: %s",
			endpoint, p.At, count, fix)
	}
	if count == s.givenSize || s.givenSize == 0 && isUsualLimit(count) {
		s.setFindings(cutCheck, connectors.Finding{
			Code: connectors.CodeLogIncomplete, Fix: fix.Text, Mentions: fix.Mentions,
			Message: fmt.Sprintf("%s returns exactly %d items of the time %s. If that is its limit, further items of "+
				"that time are missing.", endpoint, count, p.At),
		})
	}
	return false, nil
}

// hidesLaterItems reports whether the API has later items that its response for a position lacks.
func (s *source) hidesLaterItems(ctx context.Context, p *position) (bool, error) {
	after, ok := shiftTime(s.timeToAsk(p.At), 1)
	if !ok {
		return false, nil
	}
	later, err := s.probe(ctx, after)
	if !s.hasUnread(p, later) {
		return false, err
	}
	own, err := s.probe(ctx, s.timeToAsk(p.At)) // the items may have been added meanwhile
	return len(own) > 0 && !s.hasUnread(p, own), err
}

// hasUnread reports whether some items are new at a position by time.
func (s *source) hasUnread(p *position, items []json.RawMessage) bool {
	return slices.ContainsFunc(items, func(item json.RawMessage) bool {
		order := compare(s.timeOf(item), p.At)
		return order > 0 || order == 0 && !slices.Contains(p.Marks, mark(item))
	})
}

// probe returns the items at a place. An API that refuses the request has none there.
func (s *source) probe(ctx context.Context, at string) ([]json.RawMessage, error) {
	resp, err := s.ask(ctx, &position{Mode: s.mode, At: at})
	if isRefusedPlace(err) {
		return nil, nil
	}
	if resp == nil {
		return nil, err
	}
	return s.itemsOf(resp)
}
