package herder

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// emptyTables returns a problem for each sink that copies tables of a source, and never hears of the empty ones. A
// source that sets table.events.enabled, to either value, has none.
func (sr *StatusReader) emptyTables(source *state.Connector, task unit) (problems []health.Problem) {
	empty := task.s.GetProgress().GetDetail()["snapshot_empty_topics"]
	if empty == "" || source.Config[connectors.TableEventsKey] != "" {
		return nil
	}
	var all []*state.Connector
	sr.cluster.View(func(s *state.State) { all = s.Connectors() })
	for _, sink := range all {
		plugin, ok := connectors.Lookup(sink.Config["connector.class"])
		if !ok || plugin.Kind != connectors.KindSink || plugin.Tables == nil {
			continue
		}
		if topics := subscribedTopics(sink, strings.Split(empty, ",")); len(topics) > 0 {
			problems = append(problems, health.Problem{
				Connector: source.Name, Kind: health.Finding, Severity: health.Warning, Code: connectors.CodeEmptyTableMissing,
				Message: fmt.Sprintf("Sink %s does not create the tables of %s, because they are empty.",
					sink.Name, strings.Join(topics, ", ")),
				Fix: fmt.Sprintf("Set %s=true in connector %s. If the copy needs no empty tables, set it to false.",
					connectors.TableEventsKey, source.Name),
			})
		}
	}
	return problems
}

// subscribedTopics removes the topics that a sink does not read.
func subscribedTopics(sink *state.Connector, topics []string) []string {
	listed := strings.Fields(strings.ReplaceAll(sink.Config[config.Topics], ",", " "))
	pattern, err := regexp.Compile("^(?:" + sink.Config[config.TopicsRegex] + ")$")
	return slices.DeleteFunc(topics, func(topic string) bool {
		return !slices.Contains(listed, topic) && (err != nil || !pattern.MatchString(topic))
	})
}
