package httpsource

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/internal/webclient"
)

// timeBound learns whether an API leaves out the items of exactly the time that it is asked for. Such
// an API would lose the rest of a time at which a page ends, so the source asks it for an earlier one.
type timeBound struct {
	isExclusive bool
	// checkedAt is the time of the latest check.
	checkedAt string
}

// askByTime is ask for a position by time. The response has the items of that time too.
func (s *source) askByTime(ctx context.Context, p *position) (*webclient.Response, error) {
	asked := *p
	asked.At = s.timeToAsk(p.At)
	resp, err := s.ask(ctx, &asked)
	earlier, canShift := shiftTime(p.At, -1)
	if resp == nil || !canShift || len(p.Marks) == 0 {
		return resp, err
	}
	items, err := s.itemsOf(resp)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", webclient.Endpoint(s.url), err)
	}
	isEarlier := func(item json.RawMessage) bool { return compare(s.timeOf(item), p.At) < 0 }
	if s.bound.isExclusive && slices.ContainsFunc(items, isEarlier) { // an item that came during the check has misled it
		s.bound = timeBound{checkedAt: p.At}
		return s.ask(ctx, &position{Mode: s.mode, At: p.At})
	}
	hasOwnTime := func(item json.RawMessage) bool { return compare(s.timeOf(item), p.At) == 0 }
	if s.bound.isExclusive || s.bound.checkedAt == p.At || slices.ContainsFunc(items, hasOwnTime) {
		return resp, nil
	}
	items, err = s.probe(ctx, earlier)
	if err != nil {
		return nil, err
	}
	s.bound = timeBound{isExclusive: slices.ContainsFunc(items, hasOwnTime), checkedAt: p.At}
	if !s.bound.isExclusive { // the items of that time have changed since
		return resp, nil
	}
	return s.ask(ctx, &position{Mode: s.mode, At: earlier})
}

// timeToAsk returns the value of the parameter that selects the items at or after a time.
func (s *source) timeToAsk(at string) string {
	if earlier, ok := shiftTime(at, -1); ok && s.bound.isExclusive {
		return earlier
	}
	return at
}

// timeOf returns the cursor of an item, or "" if it has none.
func (s *source) timeOf(item json.RawMessage) string {
	value, err := webclient.Point(item, s.recordCursor)
	if err != nil {
		return ""
	}
	text, _ := webclient.Text(value)
	return text
}

// isoTime matches a date, its separator, a time of day, its decimals, and a zone.
var isoTime = regexp.MustCompile(`^(\d{4}-\d\d-\d\d)(?:([T ])(\d\d:\d\d:\d\d)(\.\d{1,9})?(Z|[+-]\d\d(?::?\d\d)?)?)?$`)

// shiftTime moves a whole number or an ISO time by units of its last digit, and keeps its form. It
// reports false for other values.
func shiftTime(text string, units int) (string, bool) {
	if n, err := strconv.ParseInt(text, 10, 63); err == nil {
		return strconv.FormatInt(n+int64(units), 10), true
	}
	parts := isoTime.FindStringSubmatch(text)
	if parts == nil {
		return "", false
	}
	separator, decimals, zone := parts[2], parts[4], parts[5]
	layout, unit := time.DateOnly, 24*time.Hour
	if separator != "" {
		layout, unit = layout+separator+time.TimeOnly, time.Second
	}
	if decimals != "" {
		layout += "." + strings.Repeat("0", len(decimals)-1)
		for range len(decimals) - 1 {
			unit /= 10
		}
	}
	at, err := time.Parse(layout, strings.TrimSuffix(text, zone))
	if err != nil {
		return "", false
	}
	return at.Add(time.Duration(units)*unit).Format(layout) + zone, true
}
