package herder

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// newest returns the newest record of the key in the hop's topic, which must have one.
func (x *hop) newest() kafka.Fetched {
	return slices.MaxFunc(x.found, func(a, b kafka.Fetched) int {
		return cmp.Or(cmp.Compare(a.TimestampMS, b.TimestampMS), cmp.Compare(a.Offset, b.Offset))
	})
}

// rejection says why a key's newest change has not passed a connector, or one of the transforms
// before it. It returns "" if nothing indicates that. seen ends cycles.
func (kf *KeyFollower) rejection(w wired, hops []*hop, name string, seen map[string]bool) string {
	if seen[name] {
		return ""
	}
	seen[name] = true
	c := w.connector(name)
	queue := c.Config[config.DeadTopic]
	for _, x := range hops {
		if len(x.found) == 0 || !slices.Contains(w.readers[x.Topic], name) {
			continue
		}
		if letter := letterOf(hops, queue, name, x.newest()); letter != nil {
			return fmt.Sprintf("Connector %s has rejected the newest record: see dead letter %s-%d@%d. The row lacks this change.",
				name, letter.Topic, letter.Partition, letter.Offset)
		}
	}
	dropped := func(p health.Problem) bool { return p.Kind == health.Rejected }
	if queue == "" && slices.ContainsFunc(kf.status.judge(c, kf.cluster.units(c)), dropped) {
		return fmt.Sprintf("Connector %s has dropped records without dead letters, so the row may lack the newest change.", name)
	}
	for _, topic := range w.inputs(name) {
		for _, writer := range w.writers[topic] {
			if why := kf.rejection(w, hops, writer, seen); why != "" {
				return why
			}
		}
	}
	return ""
}

// letterOf finds the dead letter that a connector has written to its queue for a record.
func letterOf(hops []*hop, queue, connector string, m kafka.Fetched) *api.TopicRecord {
	at := slices.IndexFunc(hops, func(x *hop) bool { return x.Topic == queue })
	if at < 0 {
		return nil
	}
	x, origin := hops[at], api.Place{Topic: m.Topic, Partition: m.Partition, Offset: m.Offset}
	for i, letter := range x.shown {
		if f := letter.Failure; f != nil && f.Connector != "" {
			if f.Connector == connector && f.Origin == origin {
				return &x.shown[i]
			}
		} else if bytes.Equal(x.found[i].Value, m.Value) { // the letter has no context headers
			return &x.shown[i]
		}
	}
	return nil
}
