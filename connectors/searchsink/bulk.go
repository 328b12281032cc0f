package searchsink

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
)

// bulkWriter sends writes in bulk requests, and finds the records that the server refuses.
type bulkWriter struct {
	v           configdef.Values
	server      *server
	collections *collections
	counts      *follow.Counts
	analytics   bool
	// batch has the records that were put since the last flush.
	batch []record.Record
}

// sendAll writes documents in requests of the configured size. It returns blame for those that the server refuses.
func (b *bulkWriter) sendAll(ctx context.Context, writes []*write) (guilty []error, err error) {
	if b.analytics {
		if err := b.collections.prepare(ctx, writes); err != nil {
			return nil, err
		}
	}
	var body []byte
	from := 0
	for i, w := range writes {
		body = w.append(body)
		if i+1 < len(writes) && i+1-from < int(b.v.Int(keyBatch)) && int64(len(body)) < b.v.Int(keyBytes) {
			continue
		}
		refused, err := b.send(ctx, writes[from:i+1], body)
		if len(refused) > 0 && b.analytics {
			refused, err = b.sendAsText(ctx, writes[from:i+1], refused)
		}
		if err != nil {
			return nil, err
		}
		guilty = append(guilty, refused...)
		body, from = body[:0], i+1
		b.server.moved()
	}
	return guilty, nil
}

// append writes an action of a bulk request, and its document. Several records of one message share a version, so the
// server must also take an equal one.
func (w *write) append(dst []byte) []byte {
	if w.creates {
		dst = append(appendString(append(dst, `{"create":{"_index":`...), w.index), `,"_id":`...)
		return append(w.doc.append(append(appendString(dst, w.id), "}}\n"...)), '\n')
	}
	action := `{"index":{"_index":`
	if w.doc == nil {
		action = `{"delete":{"_index":`
	}
	dst = append(appendString(append(dst, action...), w.index), `,"_id":`...)
	condition := `,"version_type":"external_gte","version":`
	if w.once {
		condition = `,"version_type":"external","version":`
	}
	dst = append(appendString(dst, w.id), condition...)
	dst = append(strconv.AppendInt(dst, w.version, 10), "}}\n"...)
	if w.doc != nil {
		dst = append(w.doc.append(dst), '\n')
	}
	return dst
}

// send writes documents with one request, or with several where some of them must be repeated. It returns blame for
// those that the server refuses.
func (b *bulkWriter) send(ctx context.Context, writes []*write, body []byte) (guilty []error, err error) {
	err = b.server.patiently(ctx, func() error {
		if body == nil {
			for _, w := range writes {
				body = w.append(body)
			}
		}
		refused, again, err := b.bulk(ctx, writes, body)
		guilty = append(guilty, refused...)
		if len(again) > 0 {
			writes, body = again, nil
		}
		return err
	})
	if se, ok := errors.AsType[*statusError](err); ok && se.status == http.StatusRequestEntityTooLarge {
		if len(writes) == 1 {
			err := fmt.Errorf("cannot write to %s: the document has %d bytes, more than the server accepts: %w",
				writes[0].index, len(body), err)
			return append(guilty, &connectors.RecordError{Index: writes[0].record, Err: err}), nil
		}
		for half := range slices.Chunk(writes, (len(writes)+1)/2) {
			refused, err := b.send(ctx, half, nil)
			if err != nil {
				return nil, err
			}
			guilty = append(guilty, refused...)
		}
		return guilty, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot write documents: %w", err)
	}
	return guilty, nil
}

// item is the result of one action.
type item struct {
	Index  string `json:"_index"`
	Status int
	Error  *cause
}

// bulk sends a request once. again are the writes that may pass later; err then says why.
func (b *bulkWriter) bulk(
	ctx context.Context, writes []*write, body []byte,
) (guilty []error, again []*write, err error) {
	var got struct{ Items []map[string]item }
	if err := b.server.client.call(ctx, http.MethodPost, "/_bulk", bytes.Clone(body), &got); err != nil {
		return nil, nil, err
	}
	if len(got.Items) != len(writes) {
		return nil, nil, fmt.Errorf("the response has %d results for %d documents", len(got.Items), len(writes))
	}
	for i, result := range got.Items {
		w := writes[i]
		for _, r := range result { // one, by the name of its action
			if r.Error == nil || r.Status == http.StatusConflict {
				w.takenBy = r.Index // done, or a newer state of the document is there
				continue
			}
			switch why := errorOf(w, r.Status, r.Error); {
			case connectors.IsRetriable(why):
				again, err = append(again, w), why
			case connectors.Blamed(why) != nil:
				guilty = append(guilty, why)
			default:
				return nil, nil, b.blocks(w, why)
			}
		}
	}
	return guilty, again, err
}
