package httpsink

import (
	"bytes"
	"cmp"
	"context"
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

	"github.com/millrace/millrace/connectors/internal/webclient"
)

// The headers that each request has.
const (
	headerConnector = "X-Millrace-Connector"
	// headerEpoch is the task's fencing number: of two requests about the same records the one with the larger number is of the newer owner.
	headerEpoch = "X-Millrace-Epoch"
	headerRange = "X-Millrace-Range"
)

// send sends items as one request.
func (t *task) send(ctx context.Context, items []*item) (*webclient.Response, error) {
	t.mu.Lock()
	t.requests++
	t.mu.Unlock()
	first, last := items[0], items[len(items)-1]
	body, kind := t.body(items)
	h := http.Header{}
	h.Set("Content-Type", kind)
	h.Set("Accept", "application/json")
	h.Set(headerConnector, t.tc.Connector)
	h.Set(headerEpoch, strconv.FormatUint(t.tc.Epoch, 10))
	h.Set(headerRange, first.id()+"-"+strconv.FormatInt(last.offset, 10))
	if at := slices.IndexFunc(items, func(it *item) bool { return it.traceparent != "" }); at >= 0 {
		h.Set("Traceparent", items[at].traceparent)
	}
	if t.idempotency != "" {
		h.Set(t.idempotency, t.idempotencyKey(items))
	}
	q := webclient.Request{Method: t.method, URL: t.place(items), Header: h, Body: body}
	if t.secret != "" {
		q.Sign = func(h http.Header, body []byte) {
			at := ""
			if t.timestamp != "" {
				at = now()
				h.Set(t.timestamp, at)
			}
			h.Set(t.signature, webclient.Signature(t.secret, at, body))
		}
	}
	return t.client.Do(ctx, q)
}

// place is where items go.
func (t *task) place(items []*item) string {
	return strings.ReplaceAll(t.url, "${topic}", url.PathEscape(items[0].topic))
}

// canShare reports whether two items may be in one request.
func (t *task) canShare(a, b *item) bool {
	return a.tp == b.tp && (a.topic == b.topic || !strings.Contains(t.url, "${topic}"))
}

// body puts items together.
func (t *task) body(items []*item) (body []byte, contentType string) {
	size := 2
	for i := range items {
		size += len(items[i].body) + 1
	}
	b := make([]byte, 0, size)
	switch t.format {
	case formatSingle:
		return append(b, items[0].body...), "application/json"
	case formatLines:
		for i := range items {
			// JSON that was pretty-printed would not be one line.
			if bytes.IndexByte(items[i].body, '\n') < 0 {
				b = append(b, items[i].body...)
			} else {
				var flat bytes.Buffer
				_ = json.Compact(&flat, items[i].body) // it is JSON
				b = append(b, flat.Bytes()...)
			}
			b = append(b, '\n')
		}
		return b, "application/x-ndjson"
	}
	b = append(b, '[')
	for i := range items {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(b, items[i].body...)
	}
	b = append(b, ']')
	if t.format == formatCloud {
		return b, "application/cloudevents-batch+json"
	}
	return b, "application/json"
}

// idempotencyKey is the same if and only if the items are.
func (t *task) idempotencyKey(items []*item) string {
	h := sha256.New()
	var b []byte
	for i := range items {
		b = append(strconv.AppendInt(b[:0], items[i].offset, 10), '.')
		b = append(strconv.AppendInt(b, int64(items[i].nth), 10), ',')
		h.Write(b)
	}
	first, last := items[0], items[len(items)-1]
	return fmt.Sprintf("%s-%s-%d-%s", t.tc.Connector, first.id(), last.offset, hex.EncodeToString(h.Sum(nil)[:8]))
}

// report is what an endpoint may answer, in the form of AWS Lambda's.
type report struct {
	Failures []struct {
		Item  *string `json:"itemIdentifier"`
		Error string  `json:"error"`
	} `json:"batchItemFailures"`
}

// failures returns the items that the endpoint reports as failed. If the report names an unknown
// item, all have failed.
func (t *task) failures(items []*item, resp *webclient.Response) (map[*item]error, error) {
	if !bytes.Contains(resp.Body, []byte("batchItemFailures")) {
		return nil, nil
	}
	var r report
	if err := json.Unmarshal(resp.Body, &r); err != nil {
		return nil, fmt.Errorf("cannot read batchItemFailures in the response: %w", err)
	}
	out := map[*item]error{}
	known := map[string]*item{}
	for i := range items {
		if t.format != formatCloud && t.record == recordValue {
			known[strconv.Itoa(i)] = items[i]
		} else {
			known[items[i].id()] = items[i]
		}
	}
	for _, f := range r.Failures {
		why := errors.New(cmp.Or(f.Error, "the endpoint reports the item as failed"))
		if f.Item != nil {
			if it, ok := known[*f.Item]; ok {
				out[it] = why
				continue
			}
		}
		for i := range items {
			out[items[i]] = fmt.Errorf("the endpoint reports a failed item with an unknown id: %w", why)
		}
	}
	return out, nil
}
