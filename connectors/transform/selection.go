package transform

import (
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/transform/mapping"
)

// The keys of the step that prepares changes for a target of events.
const (
	SelectOrigins = "transform.select.origins"
	SelectWhen    = "transform.select.when"
	SelectFormat  = "transform.select.format"
)

// The values of SelectFormat. FormatDebezium has the schema in each message, and FormatDebeziumPayload none.
const (
	FormatDebezium        = "debezium-json"
	FormatDebeziumPayload = "debezium-payload"
)

func selectionKeys() *configdef.Spec {
	return configdef.New(
		configdef.Key{
			Name: SelectOrigins, Type: configdef.List, Default: "", Importance: configdef.Low, Group: "Transform",
			Example: "log,load", Rows: configdef.RowsStay,
			Doc: "Instead of a function: passes the changes with these origins, out of log, load and reload. " +
				"Each gets a message of its own, with its row's key.",
		},
		configdef.Key{
			Name: SelectWhen, Type: configdef.String, Default: "", Importance: configdef.Low, Group: "Transform",
			Example: "'status' in changed && row.total > 1000", Rows: configdef.RowsStay,
			Check: func(text string) error { _, err := mapping.CompileWhen(text); return err },
			Doc:   "With transform.select.origins: CEL condition that a change must meet.",
		},
		configdef.Key{
			Name: SelectFormat, Type: configdef.String, Default: "", Importance: configdef.Low, Group: "Transform",
			OneOf: []string{"", FormatDebezium, FormatDebeziumPayload}, Rows: configdef.RowsStay,
			Doc: "With transform.select.origins: turns Canal JSON into Debezium's envelope, with or without its " +
				"schema. Empty keeps the format.",
		},
	)
}
