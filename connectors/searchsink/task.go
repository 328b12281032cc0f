package searchsink

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

type task struct {
	tc       connectors.TaskContext
	v        configdef.Values
	server   *server
	keyWatch *keyWatch
	events   tables.Reader
	keys     tables.Keys
	owners   *tables.Owners
	names    tables.Namer
	follower *follow.Follower
	event    *record.Record // the sample of the table event that is being applied
	counts   follow.Counts
	versions follow.Versions[place, *document]
	// ownKeys has the topics whose rows contain their keys.
	ownKeys map[string]bool
	// bases are the first version numbers of partitions.
	bases     map[connectors.TopicPartition]int64
	pending   map[place]*write
	order     []*write
	batch     []record.Record // what was put since the last flush
	analytics bool
	// collections has the form of MongoDB's documents.
	collections collections
}

var _ connectors.SinkTask = (*task)(nil)

// place is where a document is.
type place struct{ index, id string }

// write is the last change of a document since the last flush.
type write struct {
	place
	version int64
	doc     *document // nil: a delete
	record  int       // its place in the batch
	void    bool      // a later one has replaced it
	timeUS  int64     // of the change, with a shape
	once    bool      // it does not replace a document of the same version
	// creates means that it replaces no document, and has no version.
	creates bool
	// declared is true for a row of a database's table, whose other rows have the same columns.
	declared bool
	// takenBy is the index that has taken the write. It differs from index if that is an alias.
	takenBy string
}

// Open implements connectors.SinkTask.
func (t *task) Open(ctx context.Context, tc connectors.TaskContext) error {
	v, problems := spec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	t.tc, t.v, t.events = tc, v, tables.Reader{Sink: "elasticsearch"}
	t.names = tables.Namer{Format: v.String(keyIndex), Routes: tables.RoutesOf(v)}
	// documentOf leaves a key column of this name out of the document.
	t.keys, t.owners = tables.Keys{Plain: "_id"}, tables.NewOwners(tc, keyIndex, v.String(keyIndex))
	t.bases, t.pending = map[connectors.TopicPartition]int64{}, map[place]*write{}
	t.ownKeys = map[string]bool{}
	t.follower, t.analytics = t.newFollower(), tables.ForAnalytics(v)
	t.collections = collections{t: t, indexes: map[string]*plainIndex{}}
	client, err := connect(ctx, v)
	if err != nil {
		return err
	}
	t.server = &server{client: client, tc: tc, v: v}
	t.keyWatch = &keyWatch{tc: tc, server: t.server, current: map[route]*keyNote{}}
	return nil
}

// Put implements connectors.SinkTask.
func (t *task) Put(ctx context.Context, records []record.Record) error {
	records, err := t.follower.Admit(ctx, records)
	if err != nil {
		return err
	}
	t.batch = records
	for i := range records {
		tp := connectors.TopicPartition{Topic: records[i].From(), Partition: records[i].Partition}
		base, err := t.baseOf(ctx, tp, records[i].Offset)
		if err != nil {
			t.reset()
			return err
		}
		if err := t.take(ctx, &records[i], base+records[i].Offset, i); err != nil {
			t.reset()
			return tables.BlameRecord(i, &records[i], err)
		}
	}
	return nil
}

// reset forgets what was put and not flushed: it comes again.
func (t *task) reset() {
	clear(t.pending)
	t.order, t.batch = t.order[:0], nil
}

func (t *task) take(ctx context.Context, r *record.Record, version int64, at int) error {
	c, err := t.events.Read(r)
	if err != nil {
		return err
	}
	ignoreKey := t.v.Bool(keyIgnore)
	if !ignoreKey {
		c = t.withKey(r, c)
	}
	if c == nil {
		return nil
	}
	if c.Op == record.OpTruncate {
		return fmt.Errorf("table %s.%s was truncated at the source, but the sink does not truncate: empty the index yourself "+
			"and skip the record", c.Table.Database, c.Table.Name)
	}
	index, err := t.indexName(c.Table, r.Topic)
	if err != nil {
		return err
	}
	declared := c.Table.Database != ""
	if c, err = t.follower.Row(ctx, index, r, c); c == nil || err != nil {
		return err
	}
	if ignoreKey { // the ids contain the topic, so topics can share an index
		if c.Op == record.OpDelete {
			return nil
		}
		doc, err := documentOf(c.Table, c.After, t.analytics)
		if err != nil {
			return err
		}
		doc.lacks = nil // nothing is stored under this id
		t.add(&write{place: place{index, idOfRecord(r)}, version: version, doc: doc, record: at, declared: declared})
		return nil
	}
	if err := t.owners.Claim(ctx, index, r, c.Table); err != nil {
		return err
	}
	key := c.Table.Key
	if tables.IsTombstone(c) {
		key = c.Table.MessageKey
	}
	if len(key) == 0 {
		return tables.NoKey(index, c.Table, configdef.Errorf("table %s.%s has no primary key for the documents' ids: "+
			"set %s=true to add a document for each record", c.Table.Database, c.Table.Name, configdef.Ref(keyIgnore)))
	}
	if declared && !t.follower.Rekeys(index, r, c) {
		if err := t.keyWatch.check(ctx, route{r.Topic, index}, c.Table); err != nil {
			return err
		}
	}
	if c.Before != nil && (c.Op == record.OpDelete || c.Op == record.OpUpdate) {
		old, err := idOf(c.Table, key, c.Before)
		if err != nil {
			return err
		}
		moved := false
		if c.Op == record.OpUpdate { // a changed key that came as one update: the old document goes
			id, err := idOf(c.Table, key, c.After)
			if err != nil {
				return err
			}
			moved = id != old
		}
		if (c.Op == record.OpDelete || moved) && t.v.Bool(keyDeletes) {
			t.add(&write{
				place: place{index, old}, version: version, doc: t.deletedDocument(c), record: at, timeUS: c.Source.TimeUS,
			})
		}
	}
	if c.Op == record.OpDelete {
		if c.Before == nil {
			return errors.New("the delete has no key")
		}
		return nil
	}
	id, err := idOf(c.Table, key, c.After)
	if err != nil {
		return err
	}
	doc, err := documentOf(c.Table, c.After, t.analytics)
	if err != nil {
		return err
	}
	t.add(&write{
		place: place{index, id}, version: version, doc: doc, record: at, declared: declared, timeUS: c.Source.TimeUS,
	})
	return nil
}

func (t *task) indexName(src *record.Table, topic string) (string, error) {
	name := strings.ToLower(t.names.Name(src, topic))
	if err := checkIndex(name); err != nil {
		return name, tables.Errorf(name, "index %q: %w", name, configdef.WithAdvice(err, configdef.Advice{
			Connector: "; set " + keyIndex + ", or add a route for the table",
			Pipeline:  "; add a route for the table",
		}))
	}
	return name, nil
}

// withKey returns the change with the key of its document. It ignores the plain key of a tombstone if the topic's rows
// have their own keys: that value may be another column's, and so the id of another document.
func (t *task) withKey(r *record.Record, c *record.ChangeEvent) *record.ChangeEvent {
	switch {
	case c == nil && t.ownKeys[r.Topic]:
		return nil
	case c != nil && c.Table.Database != "" && len(c.Table.RecordKey()) > 0:
		t.ownKeys[r.Topic] = true
	}
	return t.keys.Event(r, c)
}

// add replaces the earlier write of the document.
func (t *task) add(w *write) {
	if old := t.pending[w.place]; old != nil {
		old.void = true
		if w.doc != nil && len(w.doc.lacks) > 0 && old.doc != nil {
			w.doc.complete(old.doc)
		}
	}
	t.pending[w.place] = w
	t.order = append(t.order, w)
}

// checkIndex refuses names that the servers refuse, some of them together with the whole bulk request.
func checkIndex(name string) error {
	switch {
	case name == "" || len(name) > 255 || name == "." || name == "..":
		return errors.New("the name must have 1 to 255 bytes")
	case strings.ContainsAny(name, "\\/*?\"<>| ,#:") || strings.ToLower(name) != name:
		return errors.New(`the name must be in lower case, and must not contain \ / * ? " < > | , # : or blanks`)
	case strings.ContainsAny(name[:1], "-_+"):
		return errors.New("the name must not begin with -, _ or +")
	}
	return nil
}

// Flush implements connectors.SinkTask.
func (t *task) Flush(ctx context.Context) error {
	defer t.reset() // what fails is put again
	if t.follower.Shape == tables.History {
		if guilty, err := t.writeHistory(ctx); len(guilty) > 0 || err != nil {
			return errors.Join(append(guilty, err)...)
		}
	}
	writes := slices.DeleteFunc(t.order, func(w *write) bool { return w.void })
	guilty, err := t.complete(ctx, writes)
	if err != nil {
		return err
	}
	writes = slices.DeleteFunc(writes, func(w *write) bool { return w.doc != nil && len(w.doc.lacks) > 0 })
	refused, err := t.sendAll(ctx, writes)
	if err != nil {
		return err
	}
	if !t.v.Bool(keyIgnore) {
		deletes, err := t.server.olderCopies(ctx, writes)
		if err != nil {
			return err
		}
		failed, err := t.sendAll(ctx, deletes)
		if err != nil {
			return err
		}
		refused = append(refused, failed...)
	}
	if err := errors.Join(append(guilty, refused...)...); err != nil {
		return err
	}
	for _, w := range writes {
		if w.doc != nil {
			t.counts.ZeroDates += w.doc.zeroDates
		}
	}
	t.counts.Report(t.tc)
	t.follower.CheckOwnTables(ctx)
	return nil
}

// sendAll writes documents in requests of the configured size. It returns blame for those that the server refuses.
func (t *task) sendAll(ctx context.Context, writes []*write) (guilty []error, err error) {
	if t.analytics {
		if err := t.collections.prepare(ctx, writes); err != nil {
			return nil, err
		}
	}
	var body []byte
	from := 0
	for i, w := range writes {
		body = w.append(body)
		if i+1 < len(writes) && i+1-from < int(t.v.Int(keyBatch)) && int64(len(body)) < t.v.Int(keyBytes) {
			continue
		}
		refused, err := t.send(ctx, writes[from:i+1], body)
		if len(refused) > 0 && t.analytics {
			refused, err = t.sendAsText(ctx, writes[from:i+1], refused)
		}
		if err != nil {
			return nil, err
		}
		guilty = append(guilty, refused...)
		body, from = body[:0], i+1
		t.server.moved()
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
func (t *task) send(ctx context.Context, writes []*write, body []byte) (guilty []error, err error) {
	err = t.server.patiently(ctx, func() error {
		if body == nil {
			for _, w := range writes {
				body = w.append(body)
			}
		}
		refused, again, err := t.bulk(ctx, writes, body)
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
			refused, err := t.send(ctx, half, nil)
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
func (t *task) bulk(ctx context.Context, writes []*write, body []byte) (guilty []error, again []*write, err error) {
	var got struct{ Items []map[string]item }
	if err := t.server.client.call(ctx, http.MethodPost, "/_bulk", bytes.Clone(body), &got); err != nil {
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
				return nil, nil, t.blocks(w, why)
			}
		}
	}
	return guilty, again, err
}

// Close implements connectors.SinkTask.
func (t *task) Close() error {
	if t.server != nil {
		t.server.client.close()
	}
	return nil
}
