package mongocdc

import (
	"encoding/json"
	"fmt"
	"maps"
	"strconv"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/connectors"
)

// position is where to go on: the feed's, and the snapshot's.
type position struct {
	mark
	snapshot  bool // it is under way
	completed bool
	// through names the last of the longest run of collections that are done, in order of name; progress has the others.
	through  string
	progress map[string]progress
	// captured is the filter of then, as text, to tell which collections have joined.
	captured string
	// scope is filter.scopeText, and copies the type copies as JSON.
	scope, copies string
}

// mark is a place in the feed. The token is the change stream's; else ts is the oplog's entry, hash its h where it has one, and done how many of
// its transaction's changes were delivered, 0 meaning all.
type mark struct {
	oplog bool
	ts    place
	token bson.Raw
	hash  int64
	done  int
	// lastChange is the time of the last captured event of a change stream.
	lastChange place
}

// progress is how far the snapshot of a collection is.
type progress struct {
	Done  bool            `json:"done,omitempty"`
	After json.RawMessage `json:"after,omitempty"` // the last _id that was emitted, as {"v": canonical extended JSON}
	// Records replaces After in record order.
	Records recordRange `json:"records,omitzero"`
	// Reload is the ID of the reload that After or Records belongs to.
	Reload string `json:"reload,omitempty"`
}

// hasBegun reports whether a chunk of an unfinished collection has been emitted.
func (g progress) hasBegun() bool { return g.After != nil || g.Records != recordRange{} }

// The names in the stored offset. Debezium's are sec, ord and resume_token.
const (
	offSec, offOrd, offToken  = "sec", "ord", "resume_token"
	offHash, offDone, offMode = "h", "done", "capture"
	offSnapshot, offCompleted = "snapshot", "snapshot_completed"
	offThrough, offProgress   = "snapshot_through", "snapshot_progress"
	offCaptured, offScope     = "captured", "scope"
	offLastChange, offCopies  = "last_change", "collections"
)

func (p *position) encode() map[string]any {
	m := map[string]any{offMode: "change_streams", offSec: int64(p.ts >> 32), offOrd: int64(uint32(p.ts))}
	if p.oplog {
		m[offMode] = "oplog"
	}
	if p.token != nil {
		text, _ := bson.MarshalExtJSON(p.token, true, false)
		m[offToken] = string(text)
	}
	if p.hash != 0 {
		m[offHash] = strconv.FormatInt(p.hash, 10)
	}
	if p.done != 0 {
		m[offDone] = int64(p.done)
	}
	if p.lastChange != 0 {
		m[offLastChange] = strconv.FormatInt(int64(p.lastChange), 10)
	}
	for name, text := range map[string]string{offCaptured: p.captured, offScope: p.scope, offCopies: p.copies} {
		if text != "" {
			m[name] = text
		}
	}
	if p.completed {
		m[offCompleted] = true
	}
	if p.snapshot {
		m[offSnapshot] = true
		if p.through != "" {
			m[offThrough] = p.through
		}
		if len(p.progress) > 0 {
			text, _ := json.Marshal(p.progress)
			m[offProgress] = string(text)
		}
	}
	return m
}

func decodePosition(m map[string]any) (*position, error) {
	p := &position{progress: map[string]progress{}}
	number := func(name string) (int64, error) {
		switch v := m[name].(type) {
		case nil:
			return 0, nil
		case int64:
			return v, nil
		case float64:
			return int64(v), nil
		case json.Number:
			return v.Int64()
		case string:
			return strconv.ParseInt(v, 10, 64)
		}
		return 0, fmt.Errorf("stored offset: %s is %v, which is not a number", name, m[name])
	}
	var err error
	get := func(name string) int64 {
		n, e := number(name)
		if err == nil {
			err = e
		}
		return n
	}
	p.ts = place(uint32(get(offSec)))<<32 | place(uint32(get(offOrd)))
	p.hash, p.done, p.lastChange = get(offHash), int(get(offDone)), place(get(offLastChange))
	if err != nil {
		return nil, err
	}
	switch m[offMode] {
	case "oplog":
		p.oplog = true
	case "change_streams":
	default:
		return nil, fmt.Errorf("stored offset: %s is %v, but must be oplog or change_streams. Millrace cannot use Debezium's offsets: delete the offset and start with a snapshot", offMode, m[offMode])
	}
	if text, ok := m[offToken].(string); ok {
		if err := bson.UnmarshalExtJSON([]byte(text), true, &p.token); err != nil {
			return nil, fmt.Errorf("stored offset: %s: %w", offToken, err)
		}
	}
	p.snapshot, _ = m[offSnapshot].(bool)
	p.completed, _ = m[offCompleted].(bool)
	p.through, _ = m[offThrough].(string)
	p.captured, _ = m[offCaptured].(string)
	p.scope, _ = m[offScope].(string)
	p.copies, _ = m[offCopies].(string)
	if text, ok := m[offProgress].(string); ok {
		if err := json.Unmarshal([]byte(text), &p.progress); err != nil {
			return nil, fmt.Errorf("stored offset: %s: %w", offProgress, err)
		}
	}
	return p, nil
}

func (s *settings) partition() map[string]any { return map[string]any{"server_id": s.prefix} }

// checkOffset judges an offset that somebody wants to store.
func checkOffset(config map[string]string, o connectors.Offset) error {
	s, problems := parseSettings(config)
	if len(problems) > 0 {
		return nil // not this offset's fault
	}
	if !maps.Equal(o.Partition, s.partition()) {
		return fmt.Errorf("the partition must be {\"server_id\": %q}, with the value of %s", s.prefix, keyPrefix)
	}
	if o.Position == nil {
		return nil
	}
	p, err := decodePosition(o.Position)
	if err != nil {
		return err
	}
	if p.oplog != s.oplog {
		return fmt.Errorf("the offset belongs to mode %v, but the config has another %s", o.Position[offMode], keyCapture)
	}
	if p.ts == 0 && p.token == nil {
		return fmt.Errorf("the offset has neither %s nor %s", offToken, offSec)
	}
	return nil
}

// idText writes a value of _id so that it can be read back as it was.
func idText(v bson.RawValue) json.RawMessage {
	text, _ := bson.MarshalExtJSON(bson.D{{Key: "v", Value: v}}, true, false)
	return text
}

func idOf(text json.RawMessage) (bson.RawValue, error) {
	var doc bson.Raw
	if err := bson.UnmarshalExtJSON(text, true, &doc); err != nil {
		return bson.RawValue{}, fmt.Errorf("stored offset: %s: %w", text, err)
	}
	return doc.Lookup("v"), nil
}
