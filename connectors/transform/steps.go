package transform

import (
	"fmt"
	"regexp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// The keys that select tables, state, events and runtimes.
const (
	Tables         = "transform.tables"
	MappingDeletes = "transform.mapping.deletes"
	OldRows        = connectors.OldRowsKey
	State          = "transform.state.enabled"
	Event          = "function.event"
	Runtime        = "function.runtime"
	Renames        = "function.renames.accepted"
	Columns        = "function.columns"
	Destination    = "function.destination"
	EnumNames      = "function.enum.names"
	ReportsTopic   = "function.reports.topic"
	Format         = "function.format"
	ReportsTarget  = "function.reports.target"
)

// ReportKey is the column that identifies a row in ReportsTopic.
const ReportKey = "report_id"

// The values of Event.
const (
	EventNone   = "none"
	EventLambda = "lambda-kafka"
	EventDTS    = "fc-dts"
)

func stepKeys() []configdef.Key {
	keys := []configdef.Key{
		{
			Name: Tables, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: "Transform",
			Example: `shop\.(orders|items)`,
			Doc: "Regular expression for the tables that the function or mapping gets. It must match a table's topic, " +
				"or the part after any dot. Other tables pass unchanged. Empty: all.",
		},
		{
			Name: MappingDeletes, Type: configdef.Boolean, Default: "false", Importance: configdef.Low, Group: "Transform",
			Doc: "Whether a row mapping also gets deletes, which may have only the key. It can then change key columns. " +
				"A mapping that reads op always gets them.",
		},
		{
			Name: OldRows, Type: configdef.String, Default: "", Importance: configdef.Low, Group: "Transform",
			Rows:  configdef.RowsStay,
			Check: func(pattern string) error { _, err := regexp.Compile(pattern); return err },
			Doc: "Pipelines set this key to a regular expression on schema.table. For these tables, the step also " +
				"transforms the old row of an update or delete. Empty: none.",
		},
		{
			Name: State, Type: configdef.Boolean, Default: "false", Importance: configdef.Medium, Group: "Transform",
			Doc: "Whether the function may keep a state for each key. The connector then has one task with one instance.",
		},
		{
			Name: Event, Type: configdef.String, Default: EventNone, Importance: configdef.Low, Group: "Function",
			OneOf: []string{EventNone, EventLambda, EventDTS},
			Doc: "Events for a handler(event, context): those of AWS Lambda's Kafka trigger, or of Function Compute's " +
				"DTS trigger. The records pass unchanged.",
		},
		{
			Name: Renames, Type: configdef.List, Default: "", Importance: configdef.Low, Group: "Function",
			Example: "customers.mail,clients",
			Doc: "New names, as TABLE or TABLE.COLUMN, that hide nothing from the function's masks. Use * for a " +
				"function that masks nothing. In a pipeline, millrace pipeline accept does the same.",
		},
		{
			Name: Columns, Type: configdef.List, Default: "", Importance: configdef.Low, Group: "Function",
			Example: "email,deleted",
			Doc: "Columns that the function reads or masks. A table waits if one of them is renamed or dropped, or " +
				"gets another type. The worker adds the columns that it sees the function change.",
		},
		{
			Name: Destination, Type: configdef.Boolean, Default: "false", Importance: configdef.Low, Group: "Function",
			Doc: "Whether the function only receives changes. It then gets deletes, but no invented sample rows. " +
				"The worker discards its results, and the records pass unchanged.",
		},
		{
			Name: EnumNames, Type: configdef.Boolean, Default: "false", Importance: configdef.Low, Group: "Function",
			Doc: "Whether a function or mapping of whole Canal messages sees the names of ENUM and SET values, and not " +
				"their numbers. The Canal messages that it returns get numbers again. Pipelines set this key for enums: names.",
		},
		{
			Name: ReportsTopic, Type: configdef.String, Default: "", Importance: configdef.Low, Group: "Function",
			Rows: configdef.RowsStay,
			Doc:  "Existing topic for the rows that the function reports, as JSON. Pipelines set this key for their reports.",
		},
		{
			Name: ReportsTarget, Type: configdef.String, Default: "", Importance: configdef.Low, Group: "Function",
			Rows: configdef.RowsStay, Hidden: true,
			Doc: "Name with which the ids of the function's reports begin. Pipelines set this key to the target's name.",
		},
		{
			Name: Format, Type: configdef.String, Default: "", Importance: configdef.Low, Group: "Function",
			OneOf: []string{"", FormatDebezium, FormatDebeziumPayload}, Rows: configdef.RowsStay, Hidden: true,
			Doc: "With " + Destination + ": the format in which a handler of messages gets Canal JSON. Pipelines set " +
				"this key to the target's format.",
		},
		{
			Name: Runtime, Type: configdef.List, Default: "", Importance: configdef.Low, Group: "Function",
			Example: "platform=linux/amd64,python=3.14",
			Doc: "Runtimes that a deployed version needs. Its tasks run only on workers that announce them. " +
				"millrace function deploy sets this key when it builds a directory.",
		},
	}
	return append(keys, transactionKeys()...)
}

// TablePattern compiles a value of Tables. The result matches the topics of the selected tables.
func TablePattern(text string) (*regexp.Regexp, error) {
	if all, err := regexp.Compile(text); err != nil || text == "" {
		return all, err
	}
	return regexp.Compile(`(?:^|\.)(?:` + text + `)$`)
}

func invalid(key, value string, reason any) configdef.Problem {
	return configdef.Invalid(key, value, fmt.Sprint(reason))
}

func checkTables(v configdef.Values) []configdef.Problem {
	if _, err := TablePattern(v.String(Tables)); err != nil {
		return []configdef.Problem{invalid(Tables, v.String(Tables), err)}
	}
	return nil
}
