package systest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
)

// chain is a connector's settings: transforms as "Type key=value …" in their order, predicates as "name:Type key=value …", and others as "key=value".
type chain struct {
	name       string
	transforms []string
	predicates []string
	other      []string
}

const transformsPackage = "org.apache.kafka.connect.transforms."

func (c chain) config() map[string]string {
	out := map[string]string{"errors.tolerance": "all"}
	set := func(prefix, text string) {
		words := strings.Split(text, " ")
		out[prefix+"type"] = words[0]
		for _, w := range words[1:] {
			k, v, _ := strings.Cut(w, "=")
			out[prefix+k] = v
		}
	}
	var names []string
	for i, text := range c.transforms {
		names = append(names, fmt.Sprintf("t%d", i))
		set("transforms."+names[i]+".", transformsPackage+text)
	}
	if len(names) > 0 {
		out["transforms"] = strings.Join(names, ",")
	}
	names = nil
	for _, text := range c.predicates {
		name, rest, _ := strings.Cut(text, ":")
		names = append(names, name)
		set("predicates."+name+".", transformsPackage+"predicates."+rest)
	}
	if len(names) > 0 {
		out["predicates"] = strings.Join(names, ",")
	}
	for _, text := range c.other {
		k, v, _ := strings.Cut(text, "=")
		out[k] = v
	}
	return out
}

const (
	hoist  = "HoistField$Value field=line"
	twelve = "InsertField$Value static.field=n static.value=12"
	toKey  = "ValueToKey fields=line"
)

// sourceChains are for a source whose records are lines of text, with a schema. What cannot be converted is left out.
var sourceChains = []chain{
	{name: "none"},
	{name: "hoist", transforms: []string{hoist}},
	{name: "hoist-key", transforms: []string{hoist, toKey, "ExtractField$Key field=line", "HoistField$Key field=k"}},
	{name: "cast-int8", transforms: []string{"Cast$Value spec=int8"}},
	{name: "cast-int32", transforms: []string{"Cast$Value spec=int32"}},
	{name: "cast-float64", transforms: []string{"Cast$Value spec=float64"}},
	{name: "cast-boolean", transforms: []string{"Cast$Value spec=boolean"}},
	{name: "cast-fields", transforms: []string{hoist, twelve, "Cast$Value spec=n:int16,line:boolean"}},
	{name: "cast-again", transforms: []string{hoist, twelve, "Cast$Value spec=n:float32", "Cast$Value spec=n:string"}},
	{name: "cast-key", transforms: []string{hoist, twelve, "ValueToKey fields=n,line", "Cast$Key spec=n:int64"}},
	{name: "drop-headers", transforms: []string{"InsertHeader header=a value.literal=1", "InsertHeader header=b value.literal=x", "InsertHeader header=a value.literal=2", "DropHeaders headers=a"}},
	{name: "extract", transforms: []string{hoist, "ExtractField$Value field=line"}},
	{name: "extract-missing", transforms: []string{hoist, "ExtractField$Value field=no"}},
	{name: "extract-deep", transforms: []string{hoist, "HoistField$Value field=a.b", "ExtractField$Value field=`a.b`.line field.syntax.version=V2"}},
	{name: "filter", transforms: []string{"InsertHeader header=h value.literal=1", "Filter predicate=has"}, predicates: []string{"has:HasHeaderKey name=h"}},
	{name: "filter-not", transforms: []string{"Filter predicate=has negate=false", "Filter predicate=mine negate=true", "Filter predicate=dead"}, predicates: []string{"has:HasHeaderKey name=h", "mine:TopicNameMatches pattern=.*-filter-not", "dead:RecordIsTombstone"}},
	{name: "flatten", transforms: []string{hoist, twelve, "HoistField$Value field=outer", "Flatten$Value delimiter=_"}},
	{name: "flatten-key", transforms: []string{hoist, "HoistField$Value field=outer", "ValueToKey fields=outer", "Flatten$Key"}},
	{name: "header-move", transforms: []string{hoist, twelve, "HeaderFrom$Value fields=n headers=H operation=move"}},
	{name: "header-copy", transforms: []string{hoist, twelve, toKey, "HeaderFrom$Key fields=line headers=H operation=copy"}},
	{name: "insert", transforms: []string{hoist, "InsertField$Value topic.field=t! partition.field=p static.field=s? static.value=v"}},
	{name: "insert-bare", transforms: []string{"InsertField$Value static.field=s static.value=v"}},
	{name: "insert-key", transforms: []string{hoist, toKey, "InsertField$Key static.field=s static.value=v"}},
	{name: "literals", transforms: []string{
		"InsertHeader header=int8 value.literal=7", "InsertHeader header=int16 value.literal=300", "InsertHeader header=int64 value.literal=9007199254740993", "InsertHeader header=float value.literal=1.5",
		"InsertHeader header=true value.literal=true", "InsertHeader header=map value.literal={\"a\":1}", "InsertHeader header=list value.literal=[1,2]", "InsertHeader header=date value.literal=2024-02-29",
		"InsertHeader header=time value.literal=2024-02-29T10:11:12.123Z", "InsertHeader header=null value.literal=null", "InsertHeader header=text value.literal=abc",
	}},
	{name: "literals-json", other: []string{"header.converter=org.apache.kafka.connect.json.JsonConverter"}, transforms: []string{
		"InsertHeader header=int8 value.literal=7", "InsertHeader header=float value.literal=1.5",
		"InsertHeader header=date value.literal=2024-02-29", "InsertHeader header=text value.literal=abc",
	}},
	{name: "literals-string", other: []string{"header.converter=org.apache.kafka.connect.storage.StringConverter"}, transforms: []string{
		"InsertHeader header=int8 value.literal=7", "InsertHeader header=float value.literal=1.5",
		"InsertHeader header=date value.literal=2024-02-29", "InsertHeader header=text value.literal=abc",
	}},
	{name: "mask", transforms: []string{hoist, twelve, "MaskField$Value fields=line"}},
	{name: "mask-digits", transforms: []string{hoist, twelve, "Cast$Value spec=n:int32", "MaskField$Value fields=n,line replacement=99"}},
	{name: "mask-key", transforms: []string{hoist, toKey, "MaskField$Key fields=line replacement=***"}},
	{name: "regex", transforms: []string{"RegexRouter regex=(.*)-regex replacement=$1-regexed"}},
	{name: "timestamp-router", transforms: []string{"TimestampRouter topic.format=${topic}.${timestamp} timestamp.format=yyyy"}},
	{name: "replace", transforms: []string{hoist, twelve, "ReplaceField$Value exclude=line renames=n:m"}},
	{name: "replace-include", transforms: []string{hoist, twelve, "ReplaceField$Value include=line"}},
	{name: "replace-key", transforms: []string{hoist, twelve, "ValueToKey fields=n,line", "ReplaceField$Key exclude=n renames=line:l"}},
	{name: "schema", transforms: []string{hoist, "SetSchemaMetadata$Value schema.name=a.B schema.version=3"}},
	{name: "schema-key", transforms: []string{hoist, toKey, "SetSchemaMetadata$Key schema.name=a.K"}},
	{name: "time", transforms: []string{"TimestampConverter$Value target.type=Timestamp format=yyyy-MM-dd"}},
	{name: "time-date", transforms: []string{hoist, "TimestampConverter$Value field=line target.type=Date format=yyyy-MM-dd"}},
	{name: "time-time", transforms: []string{hoist, "TimestampConverter$Value field=line target.type=Time format=yyyy-MM-dd"}},
	{name: "time-unix", transforms: []string{hoist, "TimestampConverter$Value field=line target.type=unix format=yyyy-MM-dd unix.precision=seconds"}},
	{name: "time-text", transforms: []string{hoist, "TimestampConverter$Value field=line target.type=Timestamp format=yyyy-MM-dd", "TimestampConverter$Value field=line target.type=string format=EEE,dd.MMM.yy'T'HH:mm:ss.SSSX"}},
	{name: "time-key", transforms: []string{hoist, toKey, "TimestampConverter$Key field=line target.type=Date format=yyyy-MM-dd"}},
	{name: "to-text", transforms: []string{hoist, twelve, "Cast$Value spec=n:float32", "HoistField$Value field=in"}, other: []string{"value.converter=org.apache.kafka.connect.storage.StringConverter"}},
	{name: "to-short", transforms: []string{"Cast$Value spec=int16"}, other: []string{"value.converter=org.apache.kafka.connect.converters.ShortConverter"}},
	{name: "to-integer", transforms: []string{"Cast$Value spec=int32"}, other: []string{"value.converter=org.apache.kafka.connect.converters.IntegerConverter"}},
	{name: "to-long", transforms: []string{"Cast$Value spec=int64"}, other: []string{"value.converter=org.apache.kafka.connect.converters.LongConverter"}},
	{name: "to-float", transforms: []string{"Cast$Value spec=float32"}, other: []string{"value.converter=org.apache.kafka.connect.converters.FloatConverter"}},
	{name: "to-double", transforms: []string{"Cast$Value spec=float64"}, other: []string{"value.converter=org.apache.kafka.connect.converters.DoubleConverter"}},
	{name: "to-boolean", transforms: []string{"Cast$Value spec=boolean"}, other: []string{"value.converter=org.apache.kafka.connect.converters.BooleanConverter"}},
	{name: "to-plain-json", transforms: []string{hoist, twelve, toKey}, other: []string{"value.converter.schemas.enable=false", "key.converter.schemas.enable=false"}},
}

// chained is what a chain made of each record: topic, key, value and headers as text.
type chained map[string][]string

// TestChains: all transforms, predicates and plain converters of Kafka Connect make the same messages here as there. What Connect made is stored, and made
// anew by -connect.
func TestChains(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	input := filepath.Join(t.TempDir(), "lines.txt")
	if err := os.WriteFile(input, []byte("7\n300\na;b c\n\n-1.5\n2024-02-29\ntrue\nÄ\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	id := testkit.UniqueName("chain")
	run := func(c *api.Client) {
		for _, ch := range sourceChains {
			config := map[string]string{
				"connector.class": "org.apache.kafka.connect.file.FileStreamSourceConnector", "file": input, "topic": id + "-" + ch.name,
				"key.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter": "org.apache.kafka.connect.json.JsonConverter",
				"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1",
			}
			maps.Copy(config, ch.config())
			if _, err := c.Create(ctx, id+"-"+ch.name, config); err != nil {
				t.Errorf("%s: %s: %v", c.URL, ch.name, err)
			}
		}
	}
	path := filepath.Join("testdata", "connect-rest", "chains.json")
	var want chained
	if *recordConnect {
		there := api.NewClient(testkit.NeedConnect(t))
		run(there)
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()
			for _, ch := range sourceChains {
				_ = there.Delete(ctx, id+"-"+ch.name)
			}
		})
		want = chainedAt(ctx, t, testkit.Kafka(t), id)
		for last := want; ; last = want { // until no more comes
			time.Sleep(5 * time.Second)
			if want = chainedAt(ctx, t, testkit.Kafka(t), id); len(want["none"]) > 0 && maps.EqualFunc(last, want, slices.Equal) {
				break
			}
		}
		var b bytes.Buffer
		e := json.NewEncoder(&b)
		e.SetEscapeHTML(false)
		e.SetIndent("", " ")
		err := e.Encode(want)
		if err == nil {
			err = os.WriteFile(path, b.Bytes(), 0o644)
		}
		if err != nil {
			t.Fatal(err)
		}
	} else if b, err := os.ReadFile(path); err != nil || json.Unmarshal(b, &want) != nil {
		t.Fatal(path, err)
	}
	broker := embeddedBroker(t)
	_, c := nodes(t, 1, "--brokers", broker)
	run(c.Client)
	var got chained
	deadline := testkit.Deadline(2 * time.Minute)
	for time.Now().Before(deadline) {
		if got = chainedAt(ctx, t, broker, id); maps.EqualFunc(got, want, slices.Equal) {
			return
		}
		time.Sleep(300 * time.Millisecond)
	}
	all := maps.Clone(want)
	maps.Copy(all, got)
	for _, topic := range slices.Sorted(maps.Keys(all)) {
		if !slices.Equal(got[topic], want[topic]) {
			i := 0
			for i < min(len(got[topic]), len(want[topic])) && got[topic][i] == want[topic][i] {
				i++
			}
			t.Errorf("%s: %d messages, want %d; from message %d on\n got %s\nwant %s", topic, len(got[topic]), len(want[topic]), i, got[topic][i:], want[topic][i:])
		}
	}
}

func chainedAt(ctx context.Context, t *testing.T, broker, id string) chained {
	t.Helper()
	a, err := kafka.NewAdmin(ctx, kafka.Config{Brokers: []string{broker}})
	if err != nil {
		t.Fatal(err)
	}
	defer a.Close()
	topics, err := a.Topics(ctx)
	if err != nil {
		t.Fatal(err)
	}
	out := chained{}
	for _, topic := range topics {
		rest, ok := strings.CutPrefix(topic, id+"-")
		if !ok {
			continue
		}
		rest = strings.Replace(rest, "."+time.Now().UTC().Format("2006"), ".{year}", 1)
		eachMessage(ctx, t, broker, topic, func(m kafka.Fetched) {
			var b bytes.Buffer
			fmt.Fprintf(&b, "%q %q", m.Key, m.Value)
			for _, h := range m.Headers {
				fmt.Fprintf(&b, " %s:%q", h.Key, h.Value)
			}
			text := strings.ReplaceAll(b.String(), id, "{id}")
			out[rest] = append(out[rest], text)
		})
	}
	return out
}
