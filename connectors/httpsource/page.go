package httpsource

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
)

// request returns the URL to ask at a place.
func (s *source) request(p *position) (string, error) {
	u, err := url.Parse(s.url)
	if err != nil {
		return "", err
	}
	if s.mode == modeLink && p.At != "" {
		to, err := u.Parse(p.At)
		if err != nil {
			return "", fmt.Errorf("cannot follow the link to the next page: %w", err)
		}
		return to.String(), nil
	}
	webclient.RepairQuery(u)
	if p.At != "" {
		webclient.SetParam(u, s.parameter, p.At)
	}
	if s.size > 0 && s.sizeParameter != "" {
		webclient.SetParam(u, s.sizeParameter, strconv.Itoa(s.size))
	}
	return u.String(), nil
}

// itemsOf returns the items of a response in any encoding.
func (s *source) itemsOf(resp *webclient.Response) ([]json.RawMessage, error) {
	body, err := webclient.UTF8(resp.Body, resp.Header.Get("Content-Type"))
	if err != nil {
		return nil, fmt.Errorf("the answer: %w", err)
	}
	return s.items(body)
}

// items reads the items of an answer, each on one line.
func (s *source) items(body []byte) ([]json.RawMessage, error) {
	if len(bytes.TrimSpace(body)) == 0 {
		return nil, nil
	}
	if !json.Valid(body) {
		return nil, errors.New("the response is not JSON")
	}
	at, err := webclient.Point(body, s.itemsAt)
	if errors.Is(err, webclient.ErrNothing) && !listed(body) {
		return nil, nil // Google's APIs leave a list out that would be empty
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w in the response", Items, err)
	}
	var flat bytes.Buffer
	if err := json.Compact(&flat, at); err != nil {
		return nil, err
	}
	var list []json.RawMessage
	switch flat.Bytes()[0] {
	case '[':
		return list, json.Unmarshal(flat.Bytes(), &list)
	case '{':
		return []json.RawMessage{flat.Bytes()}, nil
	case 'n':
		return nil, nil
	}
	return nil, fmt.Errorf("%s: the value at this pointer is neither a list nor an object", Items)
}

// listed reports whether a document has a list, wherever that is: then the pointer is wrong.
func listed(doc []byte) bool {
	d := json.NewDecoder(bytes.NewReader(doc))
	for {
		token, err := d.Token()
		if err != nil {
			return false
		}
		if token == json.Delim('[') {
			return true
		}
	}
}

// mark is a short hash of what is compared later.
func mark(b []byte) string {
	h := sha256.Sum256(b)
	return hex.EncodeToString(h[:8])
}

// advance returns which items of an answer are new at a place, the place after them, and whether there is more to ask for at once.
func (s *source) advance(p *position, resp *webclient.Response) (fresh []json.RawMessage, next *position, more bool, err error) {
	items, err := s.itemsOf(resp)
	if err != nil {
		return nil, nil, false, err
	}
	s.limit.largest = max(s.limit.largest, len(items))
	same := &position{Mode: s.mode, At: p.At, ETag: resp.Header.Get("ETag"), Modified: modified(resp.Header)}
	switch s.mode {
	case modeNone:
		if same.Sum = mark(resp.Body); same.Sum == p.Sum {
			return nil, same, false, nil
		}
		return items, same, false, nil
	case modeOffset:
		at, err := number(p.At)
		if err != nil {
			return nil, nil, false, err
		}
		if len(items) == 0 {
			return nil, same, false, nil
		}
		more = s.size == 0 || len(items) >= s.size || s.limit.mayBeFull(len(items))
		return items, &position{Mode: s.mode, At: strconv.FormatInt(at+int64(len(items)), 10)}, more, nil
	case modeTimestamp:
		return s.since(p, same, items)
	}
	fresh = items
	if p.Seen > 0 {
		if p.Seen <= len(items) && mark(items[p.Seen-1]) == p.Last {
			fresh = items[p.Seen:]
		} else {
			// I5: what was done can't be told from what is new, so nothing is left out.
			s.log.Warn("a page has changed after the source had read it; the source writes all items of the page again", "page", p.At, "read", p.Seen, "items", len(items))
		}
	}
	to, err := s.following(p, items, resp)
	if err != nil {
		return nil, nil, false, err
	}
	same.Seen, same.Last = len(items), p.Last
	if len(items) > 0 {
		same.Last = mark(items[len(items)-1])
	}
	if to != "" && to != p.At {
		return fresh, &position{Mode: s.mode, At: to, Last: same.Last}, true, nil
	}
	return fresh, same, false, nil
}

// modified is an answer's Last-Modified, unless there may be another change in that second which the answer lacks (RFC 9110, 8.8.2.2).
func modified(h http.Header) string {
	text := h.Get("Last-Modified")
	at, err := http.ParseTime(text)
	if err != nil {
		return ""
	}
	if made, err := http.ParseTime(h.Get("Date")); err != nil || made.Sub(at) < time.Second {
		return ""
	}
	return text
}

// following is the page behind this one; empty: there is none yet.
func (s *source) following(p *position, items []json.RawMessage, resp *webclient.Response) (string, error) {
	switch s.mode {
	case modeCursor:
		v, err := webclient.Point(resp.Body, s.cursorAt)
		if errors.Is(err, webclient.ErrNothing) {
			return "", nil
		}
		if err != nil {
			return "", configdef.Errorf("%s: %w", configdef.Ref(NextCursor), err)
		}
		text, _ := webclient.Text(v)
		if strings.HasPrefix(text, "http://") ||
			strings.HasPrefix(text, "https://") { // as a parameter the API would not know it, and give its first page again
			return "", configdef.Errorf("%s: the value at this pointer is the URL of the next page, not a cursor: set %s=%s",
				configdef.Ref(NextCursor), Mode, modeLink)
		}
		return text, nil
	case modePage:
		if len(items) < s.fullPage() {
			return "", nil
		}
		at, err := number(p.At)
		return strconv.FormatInt(at+1, 10), err
	}
	where, link := "the Link header", nextLink(resp.Header.Values("Link"))
	if s.cursorAt != "" {
		where, link = "the link at "+s.cursorAt, ""
		if v, err := webclient.Point(resp.Body, s.cursorAt); err == nil {
			link, _ = webclient.Text(v)
		} else if !errors.Is(err, webclient.ErrNothing) {
			return "", configdef.Errorf("%s: %w", configdef.Ref(NextCursor), err)
		}
	}
	if link == "" {
		return "", nil
	}
	to, err := resp.URL.Parse(link)
	if err != nil {
		return "", fmt.Errorf("%s: %w", where, err)
	}
	// An API behind a proxy that speaks TLS for it says http:// of itself. The next request goes where
	// the first one went.
	if to.Host != resp.URL.Host && (to.Scheme == resp.URL.Scheme || to.Hostname() != resp.URL.Hostname()) {
		return "", fmt.Errorf("%s points to another host, %s; the source does not send its login to that host", where, webclient.Endpoint(to.String()))
	}
	return to.RequestURI(), nil
}

// nextLink finds rel=next in Link headers (RFC 8288).
func nextLink(headers []string) string {
	for _, h := range headers {
		for h != "" {
			from, to := strings.IndexByte(h, '<'), strings.IndexByte(h, '>')
			if from < 0 || to < from {
				break
			}
			target, rest := h[from+1:to], h[to+1:]
			params := rest
			if end := strings.Index(rest, ",<"); end >= 0 {
				params, rest = rest[:end], rest[end+1:]
			} else if end := strings.Index(rest, ", <"); end >= 0 {
				params, rest = rest[:end], rest[end+2:]
			} else {
				rest = ""
			}
			for param := range strings.SplitSeq(params, ";") {
				name, value, _ := strings.Cut(strings.TrimSpace(param), "=")
				if strings.EqualFold(strings.TrimSpace(name), "rel") && slices.Contains(strings.Fields(strings.ToLower(strings.Trim(strings.TrimSpace(value), `"`))), "next") {
					return target
				}
			}
			h = rest
		}
	}
	return ""
}

// marksMax bounds how many items of one time are remembered (I8): they are part of the stored offset.
const marksMax = 10000

// since is advance by time. An API that has several items of the largest time gives them again; their marks tell which are done.
func (s *source) since(p, same *position, items []json.RawMessage) (fresh []json.RawMessage, next *position, more bool, err error) {
	type timed struct {
		at   string
		item json.RawMessage
	}
	all := make([]timed, len(items))
	for i, item := range items {
		text := s.timeOf(item)
		if text == "" {
			return nil, nil, false, configdef.Errorf("item %d of the response has no value at %s (%s), so the source "+
				"cannot store its position", i, s.recordCursor, configdef.Ref(RecordCursor))
		}
		all[i] = timed{text, item}
	}
	full := s.size > 0 && len(items) >= s.size
	looksFull := s.givenSize == 0 && isUsualLimit(len(items)) && s.limit.mayBeFull(len(items))
	if (full || looksFull) && compare(all[0].at, all[len(all)-1].at) > 0 {
		return nil, nil, false, configdef.Errorf("the API sorts items newest first, and its %d items seem to fill a "+
			"page, so the source would miss older items: make the API sort by %s in ascending order, or set %s above all "+
			"of its items", len(items), s.recordCursor, configdef.Ref(Size))
	}
	slices.SortStableFunc(all, func(a, b timed) int { return compare(a.at, b.at) })
	next = &position{Mode: s.mode, At: p.At, Marks: slices.Clone(p.Marks), ETag: same.ETag, Modified: same.Modified}
	first := len(p.Marks) == 0 // nothing is done yet at that time
	for _, it := range all {
		m := mark(it.item)
		if p.At != "" {
			c := compare(it.at, p.At)
			if c < 0 && !first || c == 0 && slices.Contains(p.Marks, m) {
				continue
			}
		}
		fresh = append(fresh, it.item)
		if next.At == "" || compare(it.at, next.At) > 0 {
			next.At, next.Marks = it.at, nil
		}
		if compare(it.at, next.At) == 0 {
			next.Marks = append(next.Marks, m)
		}
	}
	if len(next.Marks) > marksMax {
		return nil, nil, false, configdef.Errorf("more than %d items have the time %s, so the source cannot continue "+
			"there: %s is not precise enough", marksMax, next.At, configdef.Ref(RecordCursor))
	}
	if next.At != p.At || full { // they were another request's, or there is more than the answer had room for
		next.ETag, next.Modified = "", ""
	}
	return fresh, next, len(fresh) > 0 && (full || s.limit.mayBeFull(len(items))), nil
}

// compare compares numbers as numbers, times as times and anything else as text.
func compare(a, b string) int {
	if x, err := strconv.ParseInt(a, 10, 64); err == nil {
		if y, err := strconv.ParseInt(b, 10, 64); err == nil {
			return cmp.Compare(x, y)
		}
	}
	if x, err := strconv.ParseFloat(a, 64); err == nil {
		if y, err := strconv.ParseFloat(b, 64); err == nil {
			return cmp.Compare(x, y)
		}
	}
	if x, err := time.Parse(time.RFC3339Nano, a); err == nil {
		if y, err := time.Parse(time.RFC3339Nano, b); err == nil {
			return x.Compare(y)
		}
	}
	return strings.Compare(a, b)
}
