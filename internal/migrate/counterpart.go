package migrate

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/config"
)

// ownJars before a class names the plugin of Kafka Connect where Millrace has a connector for that class, too.
const ownJars = "java:"

// compared says what the built-in connector changes for users of a plugin. The figures are in
// docs/reference/measurements.md.
var compared = map[string]string{
	"io.debezium.connector.mysql.MySqlConnector":         lighter,
	"io.debezium.connector.mariadb.MariaDbConnector":     lighter,
	"io.debezium.connector.postgresql.PostgresConnector": "it needs a fraction of the processor time of Debezium's connector, and no Java",
	"io.debezium.connector.jdbc.JdbcSinkConnector":       offsetsInside,
	"io.confluent.connect.jdbc.JdbcSinkConnector":        offsetsInside,
	"io.aiven.connect.jdbc.JdbcSinkConnector":            offsetsInside,
}

const (
	lighter = "it needs about a tenth of the processor time of Debezium's connector, " +
		"no Java and no schema history topic"
	offsetsInside = "it keeps its offsets in the database, so a crash repeats no record, and it needs no Java"
)

// choose finds what will run a connector here, and completes the report and the config: a built-in connector, or the
// plugin's own jars if the nodes have them. nil: nothing.
func (m *Migration) choose(ctx context.Context, r *Report, given string) (*connectors.Plugin, error) {
	listed, err := m.Here.Plugins(ctx)
	if err != nil {
		return nil, err
	}
	jars := ""
	for _, p := range listed {
		class := strings.TrimPrefix(p.Class, ownJars)
		_, builtIn := connectors.Lookup(p.Class)
		if !builtIn && p.Type == r.Type && named(class, strings.TrimPrefix(r.Class, ownJars)) {
			jars = p.Class
		}
	}
	builtIn, known := connectors.Lookup(r.Class)
	stays := r.Type == "source" && strings.HasPrefix(given, debeziumClasses) && !slices.Contains(moves, given)
	switch {
	case known && !stays:
		if what := compared[given]; what != "" || jars != "" {
			note := fmt.Sprintf("Millrace's own connector runs it: %s", cmp.Or(what, "it needs no Java"))
			if jars != "" {
				note += fmt.Sprintf(". To run the plugin's jars instead, add --set %s=%s", config.ConnectorClass, jars)
			}
			r.Notes = append(r.Notes, note)
		}
		return builtIn, nil
	case jars != "":
		r.Class, r.config[config.ConnectorClass], r.jars = jars, jars, true
		r.Notes = append(r.Notes, "the plugin's own jars run the connector here, from its offsets at Kafka Connect")
		kind := connectors.KindSink
		if r.Type == "source" {
			kind = connectors.KindSource
		}
		return &connectors.Plugin{Class: jars, Kind: kind, Converts: true, Spec: configdef.New()}, nil
	case known:
		r.Blockers = append(r.Blockers, fmt.Sprintf("Millrace's connector %s cannot continue from its offsets. Add the plugin's jars to plugin.path on all nodes to move it as it is, or create a new connector of class %s, with a snapshot", builtIn.Class, builtIn.Class))
		return builtIn, nil
	}
	r.Blockers = append(r.Blockers, fmt.Sprintf("Millrace does not have the class %s: copy the plugin's folder from Kafka Connect's plugin.path to that of all nodes (plugin.path), and restart them", r.Class))
	return nil, nil
}

// named reports whether a config may call a class so: in full, or by its simple name with or without Connector.
func named(class, name string) bool {
	simple := class[strings.LastIndexByte(class, '.')+1:]
	return name == class || name == simple || name == strings.TrimSuffix(simple, "Connector")
}
