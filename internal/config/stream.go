package config

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

// The keys that pipelines set for the writers and readers of stream topics.
const (
	StreamTables      = "stream.tables"
	StreamReaders     = "stream.readers"
	StreamLate        = "stream.late"
	StreamDestination = "stream.destination"
	StreamEvents      = "stream.events"
	StreamTruncations = "stream.truncations"
	StreamUnhandled   = "stream.truncations.unhandled"
	StreamWholeTables = "stream.whole.tables"
	StreamMasks       = "stream.masks"
	StreamContracts   = "stream.contracts"
	StreamProtect     = "stream.protect"
	StreamStep        = "stream.step"
	StreamDatabase    = "stream.database"
	ParkSecret        = "errors.park.secret"
	ParkSteps         = "errors.park.steps"
	ParkRows          = "errors.park.rows"
)

// The keys that bound the lead of a pipeline's loads.
const (
	LeadTime  = "snapshot.max.lead.ms"
	LeadBytes = "snapshot.max.lead.bytes"
)

func streamKeys(kind connectors.Kind) []configdef.Key {
	keys := []configdef.Key{
		{
			Name: ParkSecret, Type: configdef.Password, Default: "",
			Doc: "Pipelines set this key. If a step fails, only the row's table then waits. A source or transform " +
				"keeps the waiting changes in a topic, encrypted with this secret.",
		},
		{
			Name: ParkSteps, Type: configdef.List, Default: "",
			Doc: "Pipelines set this key for on_error: suspend-row. It lists the transforms whose failure suspends only " +
				"the row's key, or is * for a transform connector.",
		},
		{
			Name: StreamWholeTables, Type: configdef.String, Default: "",
			Check: func(pattern string) error { _, err := regexp.Compile(pattern); return err },
			Doc: "Pipelines set this key for per: transaction, to a regular expression on schema.table. These tables " +
				"wait together for a failed or slow step, and a change that is left out leaves a mark in the stream.",
		},
	}
	if kind == connectors.KindSource {
		keys = append(keys, configdef.Key{
			Name: StreamProtect, Type: configdef.String, Default: "",
			Doc: "Pipelines set this key for protect. A row waits if the steps leave a value of these columns in it.",
		}, configdef.Key{
			Name: StreamReaders, Type: configdef.List, Default: "",
			Doc: "Pipelines set this key to the routes from the stream topic to their sinks, which pace the loads.",
		}, configdef.Key{
			Name: LeadTime, Type: configdef.Int, Default: "1000", HasMin: true,
			Doc: "In a pipeline: how long in ms a load, reload or repair may delay changes. The load follows the " +
				"slowest target that makes progress. 0: only " + LeadBytes + " applies.",
		}, configdef.Key{
			Name: LeadBytes, Type: configdef.Long, Default: "4294967296", HasMin: true, Min: 1 << 20,
			Doc: "In a pipeline: how many bytes of loaded rows may wait in Kafka for a target, before compression. " +
				"The load then waits, also for the other targets.",
		})
	}
	if kind == connectors.KindTransform {
		keys = append(keys, configdef.Key{
			Name: StreamStep, Type: configdef.String, Default: "",
			Doc: "Pipelines set this key if an edit has changed the step's number, which the connector's name keeps.",
		})
	}
	if kind == connectors.KindSink {
		keys = []configdef.Key{
			{
				Name: StreamTables, Type: configdef.String, Default: "",
				Check: func(pattern string) error { _, err := regexp.Compile(pattern); return err },
				Doc:   "Regular expression on schema.table for the tables of a stream topic that the sink gets. Empty: all.",
			},
			{
				Name: StreamLate, Type: configdef.Boolean, Default: "false",
				Doc: "Pipelines set this key if the sink joins a running stream. It skips a table's rows until the " +
					"table's first event, and takes the first reload as the table's load.",
			},
			{
				Name: connectors.StreamParallelKey, Type: configdef.Boolean, Default: "false",
				Doc: "Pipelines set this key for a target that can use it, unless its config has it. Several " +
					"sources then spread over several tasks, and a SQL target's connections.max is 16 by default.",
			},
			{
				Name: StreamDestination, Type: configdef.String, Default: "",
				Doc: "Pipelines change this key when a target of events gets another address. With stream.late, the " +
					"sink takes each table's next reload as the load of that address.",
			},
			{
				Name: StreamEvents, Type: configdef.Boolean, Default: "false",
				Doc: "Pipelines set this key if the sink passes on changes, and keeps no copy of tables.",
			},
			{
				Name: ParkRows, Type: configdef.Boolean, Default: "false",
				Doc: "Pipelines set this key for a target with on_error: suspend-row. A rejected row then suspends only its key.",
			},
			{
				Name: StreamTruncations, Type: configdef.Boolean, Default: "false",
				Doc: "With stream.events: whether the sink gets a message for each truncation.",
			},
			{
				Name: StreamUnhandled, Type: configdef.Boolean, Default: "false",
				Doc: "Pipelines set this key for a function that has not asked for truncations. The sink reports " +
					"each as a missed change, and does not call the function.",
			},
		}
	}
	keys = append(keys, configdef.Key{
		Name: StreamMasks, Type: configdef.String, Default: "",
		Doc: "Pipelines set this key at an edit. It describes the former steps, so that the connector can apply " +
			"the present masks to earlier records.",
	}, configdef.Key{
		Name: StreamContracts, Type: configdef.String, Default: "",
		Doc: "Pipelines set this key. It has the tables and columns of the steps in other connectors, for the check " +
			"of contracts.",
	})
	if kind != connectors.KindSource {
		keys = append(keys, configdef.Key{
			Name: StreamDatabase, Type: configdef.String, Default: "",
			Doc: "Pipelines set this key for a target's format, to the PostgreSQL database that source.db names.",
		})
	}
	for i := range keys {
		keys[i].Importance, keys[i].Group, keys[i].Rows = configdef.Low, "Common", configdef.RowsStay
	}
	return keys
}

// StepAlias returns the alias of the step that a pipeline runs in a connector with this name and config.
func StepAlias(name string, config map[string]string) string {
	return cmp.Or(config[StreamStep], FirstAlias(name))
}

// FirstAlias returns the alias in the name of a step's connector.
func FirstAlias(name string) string {
	parts := strings.Split(name, ".")
	return parts[max(len(parts)-2, 0)]
}
