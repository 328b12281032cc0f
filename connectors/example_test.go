package connectors_test

import (
	"context"
	"fmt"
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// The config keys are declared once: checks, documentation and the console's form follow from them.
var spec = configdef.New(
	configdef.Key{Name: "topic", Type: configdef.String, Required: true, Doc: "Topic to write to."},
	configdef.Key{Name: "from", Type: configdef.Long, Default: "3", Doc: "Number to begin with."},
)

// countdown is a source that counts down to 1.
type countdown struct {
	topic string
	next  int64
}

// partition names what the source reads. Offsets are stored by it.
var partition = map[string]any{"counter": "down"}

func (c *countdown) Open(ctx context.Context, tc connectors.SourceContext) error {
	v, problems := spec.Parse(tc.Config)
	if err := configdef.AsError(problems); err != nil {
		return err
	}
	c.topic, c.next = v.String("topic"), v.Int("from")
	stored, err := tc.Offset(ctx, partition)
	if err != nil || stored == nil { // nil: the connector begins
		return err
	}
	c.next, err = strconv.ParseInt(fmt.Sprint(stored["next"]), 10, 64)
	return err
}

func (c *countdown) Poll(ctx context.Context) (*connectors.Batch, error) {
	if c.next == 0 {
		<-ctx.Done() // nothing to read now; the worker calls again
		return nil, ctx.Err()
	}
	r := record.Record{Topic: c.topic, Partition: record.AnyPartition, Value: strconv.FormatInt(c.next, 10)}
	c.next--
	// The worker stores the offset in the Kafka transaction that holds the records.
	offset := connectors.Offset{Partition: partition, Position: map[string]any{"next": strconv.FormatInt(c.next, 10)}}
	return &connectors.Batch{Records: []record.Record{r}, Offset: offset}, nil
}

func (c *countdown) Committed(context.Context, connectors.Offset) error { return nil }

func (c *countdown) Close() error { return nil }

// A connector registers its class, its config keys and what makes its tasks. The rest of the example does what the
// worker does with a task that stops after one batch, and begins again.
func Example() {
	connectors.Register(connectors.Plugin{
		Class: "countdown", Kind: connectors.KindSource, Version: "1.0.0", Doc: "Counts down.", Spec: spec,
		NewSource: func() connectors.SourceTask { return &countdown{} },
	})

	ctx := context.Background()
	plugin, _ := connectors.Lookup("countdown")
	var stored map[string]any
	for range 2 {
		task := plugin.NewSource()
		err := task.Open(ctx, connectors.SourceContext{
			Config: map[string]string{"topic": "numbers"},
			Offset: func(context.Context, map[string]any) (map[string]any, error) { return stored, nil },
		})
		if err != nil {
			fmt.Println(err)
			return
		}
		batch, _ := task.Poll(ctx)
		fmt.Println(batch.Records[0].Topic, batch.Records[0].Value)
		stored = batch.Offset.Position
		_ = task.Close()
	}
	// Output:
	// numbers 3
	// numbers 2
}
