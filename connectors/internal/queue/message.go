package queue

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// TopicKey is the key for a source's topic. variable is what the name may hold: a queue's, a subject.
func TopicKey(variable, def, doc string) configdef.Key {
	return configdef.Key{
		Name: Topic, Type: configdef.String, Required: def == "", Default: def, Check: CheckName(variable), Importance: configdef.High, Group: GroupRecord, Example: "orders",
		Doc: strings.TrimSpace("Topic for the messages. " + doc),
	}
}

// GapKey is the key for what is done where messages are missing.
func GapKey(doc string) configdef.Key {
	return configdef.Key{
		Name: Gap, Type: configdef.String, Default: GapFail, OneOf: []string{GapFail, GapContinue}, Importance: configdef.Medium, Group: GroupMessage,
		Doc: doc + " fail: the task fails and reports how many. continue: the task logs the gap and continues with the oldest message that exists.",
	}
}

// BatchKey is the key for the size of a batch.
func BatchKey(def string) configdef.Key {
	return configdef.Key{Name: Batch, Type: configdef.Int, Default: def, HasMin: true, Min: 1, HasMax: true, Max: 65535, Importance: configdef.Low, Group: GroupMessage, Doc: "Largest number of messages in one read. It limits the memory that large messages need."}
}

// CheckName finds variables that a name can't have.
func CheckName(variables ...string) func(string) error {
	return func(name string) error {
		rest := name
		for _, v := range variables {
			rest = strings.ReplaceAll(rest, "${"+v+"}", "")
		}
		if _, after, bad := strings.Cut(rest, "${"); bad && !strings.Contains(after, ":") { // ${env:X} is the config's
			return fmt.Errorf("the only placeholder allowed is ${%s}", strings.Join(variables, "} and ${"))
		}
		return nil
	}
}

// CheckList wants a list to have something in it, once.
func CheckList(text string) error {
	had := map[string]bool{}
	for item := range strings.SplitSeq(text, ",") {
		if item = strings.TrimSpace(item); had[item] && item != "" {
			return fmt.Errorf("placeholder %s occurs twice", item)
		}
		had[item] = true
	}
	if delete(had, ""); len(had) == 0 {
		return errors.New("the value must not be empty")
	}
	return nil
}

// Bytes is a record's value or key as a message's body. A tombstone is an empty one.
func Bytes(v any) ([]byte, error) {
	switch x := v.(type) {
	case nil:
		return nil, nil
	case []byte:
		return x, nil
	case string:
		return []byte(x), nil
	case *record.ChangeEvent, *record.KeyRow:
		return nil, configdef.Errorf("%s and %s must not convert messages to rows: remove both keys, and the sink "+
			"sends unchanged messages", configdef.Ref("value.converter"), configdef.Ref("key.converter"))
	}
	return json.Marshal(v)
}

// Gather appends what is made of records to those that wait for a Flush. A record of which nothing can be made is blamed, and then nothing waits.
func Gather[M Labelled](pending []M, records []record.Record, message func(*record.Record) (M, error)) ([]M, error) {
	for i := range records {
		m, err := message(&records[i])
		if err != nil {
			return nil, &connectors.RecordError{Index: i, Err: err}
		}
		m.label().Index = i
		pending = append(pending, m)
	}
	return pending, nil
}

// ID of a message is the same whenever its record is sent, and no other message's: who gets messages may drop those whose id he had (I2). A record's place does not tell them
// apart: other connectors read it, too, people have it sent again by altering the offsets, and another record has it when the topic was made anew. content is what else the
// message has.
func ID(tc connectors.TaskContext, r *record.Record, content ...any) string {
	var void uint64
	if tc.VoidBelow != nil {
		void = tc.VoidBelow(connectors.TopicPartition{Topic: r.From(), Partition: r.Partition})
	}
	h := sha256.New()
	fmt.Fprintf(h, "%q %d %d %q", tc.Connector, void, r.TimestampMS, content)
	id := r.From() + "-" + strconv.Itoa(int(connectors.HomePartition(r.Partition))) + "@" + strconv.FormatInt(r.Offset, 10)
	if r.Nth > 0 {
		id += "." + strconv.Itoa(int(r.Nth))
	}
	return id + "~" + base64.RawURLEncoding.EncodeToString(h.Sum(nil)[:9])
}

// Time is a record's timestamp for the time that a message says, in ms: 0, which is now, where that
// is ahead of the clock. Kafka refuses such (an hour ahead, from 4.0 on), and others can say
// whatever they like.
func Time(ms int64) int64 {
	if ms <= 0 || ms > time.Now().Add(30*time.Minute).UnixMilli() {
		return 0
	}
	return ms
}

// Number reads a number of a stored offset.
func Number(v any) (int64, error) {
	switch x := v.(type) {
	case int64:
		return x, nil
	case json.Number:
		return x.Int64()
	case float64:
		return int64(x), nil
	}
	return 0, fmt.Errorf("%v is not a number", v)
}

// Addressed reads a record for a queue: where it goes, which is to with the record's topic and key for ${topic} and
// ${key}, and its value and key as bytes.
func Addressed(to string, r *record.Record) (address string, body, key []byte, err error) {
	if body, err = Bytes(r.Value); err != nil {
		return "", nil, nil, fmt.Errorf("value: %w", err)
	}
	if key, err = Bytes(r.Key); err != nil {
		return "", nil, nil, fmt.Errorf("key: %w", err)
	}
	if key == nil {
		key = truncationKey(r)
	}
	return strings.NewReplacer("${topic}", r.Topic, "${key}", string(key)).Replace(to), body, key, nil
}

// KeyHeader has a record's key in systems whose messages have none.
const KeyHeader = "kafka.key"

// truncationKey returns the key of a truncation, or nil for another record. A compacted topic needs a
// key, and then keeps the last truncation of each table.
func truncationKey(r *record.Record) (key []byte) {
	for _, h := range r.Headers {
		if h.Key == "millrace.truncation" {
			key, _ = json.Marshal(map[string]string{h.Key: string(h.Value)}) // texts always encode
		}
	}
	return key
}
