package replay

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/smt"
	"github.com/millrace/millrace/internal/pipeline/rewind"
)

// host is the connector whose selection, steps and settings apply to the function.
type host struct {
	*api.ConnectorInfo
	// pipeline and part are empty for a connector outside pipelines.
	pipeline, part string
}

// topics returns the connector's input. For a source it returns the output, because Kafka has only
// that.
func (h *host) topics() []string {
	if stream := h.Config[connectors.StreamTopicKey]; stream != "" {
		return []string{stream}
	}
	return strings.Split(h.Config[config.Topics], ",")
}

// functionKey returns a key of the connector's function, which may be one of its transforms.
func (h *host) functionKey(key string) string {
	for _, stage := range smt.Stages(h.Config) {
		if stage[spec.Name] != "" {
			return stage[key]
		}
	}
	return h.Config[key]
}

// isTarget reports whether the function is a pipeline's target. h may be nil.
func (h *host) isTarget() bool {
	return h != nil && h.pipeline != "" && h.functionKey(spec.Destination) == "true"
}

// findHost returns the function's connector, or nil if the function gets the topic as it is.
func (r *Request) findHost(ctx context.Context, c *api.Client, function string) (*host, error) {
	list, err := c.Pipelines(ctx)
	if err != nil {
		return nil, err
	}
	var members []*host
	for _, p := range list.Pipelines {
		for _, m := range p.Pipeline.Connectors {
			if r.Connector != "" && r.Connector != m.Name {
				continue
			}
			info, err := c.Get(ctx, m.Name)
			if err != nil {
				return nil, err
			}
			members = append(members, &host{info, p.Pipeline.Spec.Name, m.Part})
		}
	}
	switch {
	case r.Connector == "":
		return chooseHost(usersOf(members, function, r.Topic), r.Topic)
	case len(members) > 0:
		return chooseHost(members, r.Topic)
	}
	info, err := c.Get(ctx, r.Connector)
	return &host{ConnectorInfo: info}, err
}

// usersOf returns the members that run a function in the pipeline of a topic, or without one, in
// any.
func usersOf(members []*host, function, topic string) []*host {
	pipelines := map[string]bool{}
	for _, h := range members {
		if topic == "" || slices.Contains(h.topics(), topic) {
			pipelines[h.pipeline] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(members), func(h *host) bool {
		return !pipelines[h.pipeline] || h.functionKey(spec.Name) != function
	})
}

// chooseHost returns the only user that reads a topic, which may be empty. Another topic of its
// pipeline could have rows that have not passed a mask yet.
func chooseHost(users []*host, topic string) (*host, error) {
	var readers []*host
	var choices []string
	for _, h := range users {
		if topic == "" || slices.Contains(h.topics(), topic) {
			readers = append(readers, h)
		}
		choices = append(choices, fmt.Sprintf("--connector %s --topic %s", h.Name, h.topics()[0]))
	}
	problem := "the function runs in several connectors"
	switch {
	case len(users) == 0:
		return nil, nil
	case len(readers) == 1:
		return readers[0], nil
	case len(readers) == 0:
		problem = "the function does not read topic " + topic + ", whose rows may not have passed its masks and conditions"
	}
	return nil, fault.New(fault.Invalid, "%s: use %s", problem, strings.Join(choices, ", or "))
}

// firstOffset returns the offset of a topic at which pipeline replay would begin at the earliest,
// and its time. Earlier rows may lack a mask.
func (h *host) firstOffset(ctx context.Context, c *api.Client, topic string) (int64, string, error) {
	plan, err := c.ReplayPipeline(ctx, h.pipeline, api.ReplayRequest{
		Target: h.part, Since: rewind.FormatTime(0), DryRun: true,
	})
	if err != nil {
		return 0, "", err
	}
	return plan.From[topic], rewind.FormatTime(plan.SinceUnixMS), nil
}
