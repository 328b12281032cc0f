package stored

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/parked"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/backlog"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/verify/contract"
)

// This file gathers the facts for package backlog.

// ReadBacklog implements Cluster.Backlog. further has the readers that are no steps or sinks.
//
// The order of the reads keeps each change in sight. A sink stores a hold before its offset passes
// the change, and a step commits its output with its offset.
func ReadBacklog(
	ctx context.Context, c Cluster, admin *kafka.Admin, p *Pipeline, further ...backlog.Reader,
) (backlog.State, error) {
	s := backlog.State{Readers: further, Topics: map[string]backlog.Range{}}
	for _, m := range p.Members {
		if m.Role == api.RoleSource {
			continue
		}
		readers, err := placesOf(ctx, c, admin, p, m)
		if err != nil {
			return s, err
		}
		s.Readers = append(s.Readers, readers...)
	}
	existing, err := admin.Topics(ctx) // asking for a missing topic could create it
	if err != nil {
		return s, err
	}
	topics := p.TrimmedTopics(c.TopicPrefix())
	for _, m := range p.Members {
		if m.Config[config.ParkSecret] != "" {
			topics = append(topics, parked.Topic(m.Topic()))
		}
	}
	for _, topic := range topics {
		if !slices.Contains(existing, topic) {
			continue
		}
		firsts, err := admin.ListOffsets(ctx, topic, kafka.Earliest)
		if err != nil {
			return s, err
		}
		ends, err := admin.CommittedEnds(ctx, topic)
		if err != nil {
			return s, err
		}
		tp := kafka.TopicPartition{Topic: topic}
		s.Topics[topic] = backlog.Range{First: firsts[tp], End: ends[tp]}
	}
	return s, nil
}

// placesOf returns the place of a step or sink in each of its topics.
func placesOf(
	ctx context.Context, c Cluster, admin *kafka.Admin, p *Pipeline, m Member,
) (readers []backlog.Reader, _ error) {
	offsets, err := admin.GroupOffsets(ctx, admin.Names().Group(m.Name, m.Config[config.GroupOverride]))
	if err != nil {
		return nil, err
	}
	var notes map[string]json.RawMessage
	if m.Role == api.RoleTarget {
		notes, err = c.SinkNotes(ctx, m.Name)
		if err != nil && !errors.Is(err, kafka.ErrUnknownTopic) { // no task has run yet
			return nil, err
		}
	}
	for _, topic := range m.Inputs() {
		r := backlog.Reader{Name: m.Name, Topic: topic, Next: offsets[kafka.TopicPartition{Topic: topic}]}
		for name, value := range notes {
			table, offset, isHeld := heldIn(notes, name, value, topic)
			// A removed table keeps its note, but nobody will deliver its changes.
			if isHeld && p.Delivers(m.Part, table) && (p.Selects(table) || p.Selects(p.InputOf(table))) {
				r.Hold(table, offset)
			}
		}
		readers = append(readers, r)
	}
	return readers, nil
}

// heldIn returns the first offset of a topic that one of a sink's notes holds back.
func heldIn(
	notes map[string]json.RawMessage, name string, value json.RawMessage, topic string,
) (table string, offset int64, isHeld bool) {
	if table, isTable := strings.CutPrefix(name, parked.TableNote+topic+"/"); isTable {
		if hold := parked.ReadSinkTable(notes, topic, table).OpenHold(); hold != nil {
			return table, hold.Next, true
		}
	}
	var key parked.Key
	isKey := strings.HasPrefix(name, parked.KeyNote+topic+"/") && json.Unmarshal(value, &key) == nil
	if isKey && len(key.Changes) > 0 {
		return key.Table, key.Changes[0].Offset, true
	}
	return "", 0, false
}

// TrimmedTopics returns the topics whose records only the leader deletes.
func (p *Pipeline) TrimmedTopics(topicPrefix string) (topics []string) {
	if topic := p.ReportsInput(topicPrefix); topic != "" {
		topics = append(topics, topic)
	}
	for _, m := range p.Members {
		if m.Role != api.RoleTarget {
			topics = append(topics, m.Topic())
		}
	}
	return topics
}

// ReportsInput returns the topic that a carrier of reports reads, or "" for other pipelines.
func (p *Pipeline) ReportsInput(topicPrefix string) string {
	if !definition.IsCarrier(p.Spec) {
		return ""
	}
	return definition.ReportsTopic(topicPrefix, strings.TrimSuffix(p.Spec.Name, definition.CarrierSuffix))
}

// Chain has the connectors from one source to one sink.
type Chain []Member

// Chains returns the chain of each pair of a source and a target.
func (p *Pipeline) Chains() (chains []Chain) {
	for _, sink := range p.With(api.RoleTarget) {
		for _, topic := range sink.Inputs() {
			chains = append(chains, p.ChainTo(sink, topic))
		}
	}
	return chains
}

// Source returns the first connector.
func (c Chain) Source() Member { return c[0] }

// Sink returns the last connector.
func (c Chain) Sink() Member { return c[len(c)-1] }

// Readers returns the places of the connectors behind the source, in their order.
func (c Chain) Readers(s backlog.State) (readers []backlog.Reader) {
	for i, m := range c[1:] {
		readers = append(readers, s.Reader(m.Name, c[i].Topic()))
	}
	return readers
}

// RouteOf describes a chain whose source keeps its address and its log.
func (p *Pipeline) RouteOf(c Chain) backlog.Route {
	can := c.Sink().AsTarget()
	hasMirrorShape := slices.ContainsFunc(p.Spec.Targets, func(t api.PipelineTarget) bool {
		return definition.NameOf(t) == c.Sink().Part && (t.Shape == "" || t.Shape == definition.ShapeMirror)
	})
	reloads := c.Source().Reloads()
	return backlog.Route{
		IsMirror: hasMirrorShape && !can.Events && !can.Log && !p.mayKeepDeleted(c),
		Rereads:  reloads != connectors.ReloadsNever, HasSameRows: reloads == connectors.ReloadsAll,
	}
}

// mayKeepDeleted reports whether a chain may be an archive, whose copy keeps rows that no load
// finds. Nobody can tell whether a function drops or ignores deletes, so each one counts.
func (p *Pipeline) mayKeepDeleted(c Chain) bool {
	mayDropDeletes := func(s definition.Step) bool {
		if s.Mapping == "" {
			return !s.IsOperator()
		}
		usage := definition.UsageOf(s.Mapping)
		return usage.Uses("op", "value") || usage.Drops && !usage.Stable
	}
	return contract.SharedLayout(c.Sink().Config).KeepsDeleted ||
		strings.Contains(c.Source().Config["skipped.operations"], "d") ||
		slices.ContainsFunc(p.Route(c.Source().Part, c.Sink().Part), mayDropDeletes)
}

// Gathers reports whether a sink collects files, and so stores its offsets only after minutes.
func (m Member) Gathers() bool {
	plugin, ok := connectors.Lookup(m.Config[config.ConnectorClass])
	if !ok || plugin.NewSink == nil {
		return m.AsTarget().Gathers
	}
	_, gathers := plugin.NewSink().(connectors.Gatherer)
	return gathers || m.AsTarget().Gathers
}

// IsTroubled reports whether a step or sink of a chain does not run, or has a problem.
func (c Chain) IsTroubled(cluster Cluster) bool {
	return slices.ContainsFunc(c[1:], func(m Member) bool {
		report := cluster.Report(m.Name)
		return m.State != Running || !report.Current || len(report.Problems) > 0
	})
}

// RetentionOwner returns the owner of the leader's notes about a pipeline's topics.
func RetentionOwner(pipeline string) string { return pipeline + "/retention" }
