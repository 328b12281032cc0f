package filestream

import (
	"encoding/json"
	"errors"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// The keys, which are Kafka Connect's.
const (
	File      = "file"
	Topic     = "topic"
	BatchSize = "batch.size"
)

var rowEffects = configdef.RowEffects{
	Change: []string{File, Topic},
	Stay:   []string{BatchSize},
}

var (
	sourceSpec = configdef.New(
		configdef.Key{
			Name: File, Type: configdef.String, Required: true, Importance: configdef.High, Group: "File", Width: configdef.WidthLong, Example: "/var/log/app.log",
			Doc: "File to read, on the worker that runs the task. It may appear later.",
		},
		configdef.Key{Name: Topic, Type: configdef.String, Required: true, Importance: configdef.High, Group: "File", Example: "lines", Doc: "Topic for the lines."},
		configdef.Key{
			Name: BatchSize, Type: configdef.Int, Default: "2000", HasMin: true, Min: 1, HasMax: true, Max: 100000, Importance: configdef.Low, Group: "File",
			Doc: "Largest number of lines in one batch.",
		},
	).Declare(rowEffects)
	sinkSpec = configdef.New(configdef.Key{
		Name: File, Type: configdef.String, Default: "", Importance: configdef.High, Group: "File", Width: configdef.WidthLong, Example: "/tmp/lines.txt", Begin: true,
		Doc: "File to which the sink appends lines, on the worker that runs the task. Empty: the node's standard output.",
	}).Declare(rowEffects)
)

func init() {
	connectors.Register(connectors.Plugin{
		Class: "org.apache.kafka.connect.file.FileStreamSourceConnector", Kind: connectors.KindSource, Version: "1.0.0",
		Doc:  "Reads the lines of one text file into a topic, as Kafka Connect's connector of this name does.",
		Spec: sourceSpec, KeyConverter: "string", ValueConverter: "string", JSONSchemas: true, CheckOffset: checkOffset, NewSource: func() connectors.SourceTask { return &source{} },
		Preview: connectors.PreviewOf(func() connectors.SourceTask { return &source{} }),
	})
	connectors.Register(connectors.Plugin{
		Class: "org.apache.kafka.connect.file.FileStreamSinkConnector", Kind: connectors.KindSink, Version: "1.0.0",
		Doc:  "Appends the values of topics to one text file as lines, as Kafka Connect's connector of this name does.",
		Spec: sinkSpec, KeyConverter: "string", ValueConverter: "string", NewSink: func() connectors.SinkTask { return &sink{} },
	})
}

// checkOffset implements connectors.Plugin's CheckOffset, with Kafka Connect's texts.
func checkOffset(_ map[string]string, o connectors.Offset) error {
	if _, ok := o.Partition["filename"].(string); !ok {
		return errors.New("Partition objects should contain the key 'filename'") //nolint:staticcheck // their words
	}
	if o.Position == nil {
		return nil
	}
	_, err := place(o.Position)
	return err
}

// place reads a stored offset.
func place(position map[string]any) (int64, error) {
	n, ok := int64(-1), false
	switch v := position["position"].(type) {
	case float64:
		n, ok = int64(v), v == float64(int64(v))
	case json.Number:
		i, err := v.Int64()
		n, ok = i, err == nil
	}
	if !ok {
		return 0, errors.New("The value for the 'position' key in the offset is expected to be a Long value") //nolint:staticcheck // their words
	}
	if n < 0 {
		return 0, errors.New("The value for the 'position' key in the offset should be non-negative") //nolint:staticcheck // their words
	}
	return n, nil
}
