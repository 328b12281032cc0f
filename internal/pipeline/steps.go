package pipeline

import (
	"cmp"
	"maps"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
)

const (
	keyOutputTopic = "transform.output.topic"
	retryPrefix    = "errors.retry."
	// stepMessageBytesMax lets the largest row of a stream topic pass a step.
	stepMessageBytesMax = 96 << 20
)

// stepClass returns the class of the connector that runs steps. It is the only one of its kind.
func stepClass() string {
	for _, p := range connectors.All() {
		if p.Kind == connectors.KindTransform {
			return p.Class
		}
	}
	return ""
}

// stepConfig returns the keys of a step as a transform connector has them.
func stepConfig(s source, step api.PipelineStep) settings {
	c := settings{"transform.mapping": step.Mapping, "function.name": step.Function}
	if step.Function != "" {
		c[retryPrefix+"timeout"] = "-1"
	}
	if len(step.Tables) > 0 {
		c["transform.tables"] = s.Name + `\.` + anyOf(step.Tables...)
	}
	return merge(c, step.Config)
}

// embedStep moves a step into its source, unless it needs a connector of its own. That saves a
// topic, and keeps masked values out of Kafka.
func embedStep(source, step settings) bool {
	const prefix = "transforms.step1."
	keys := settings{prefix + "type": "function"}
	for key, value := range step {
		switch {
		case key == "transform.mapping":
			keys[prefix+"type"], keys[prefix+"expression"] = "mapping", value
		case key == "transform.mapping.cost.max":
			keys[prefix+"cost.max"] = value
		case key == "transform.tables":
			keys[prefix+"tables"] = value
		case strings.HasPrefix(key, retryPrefix):
			keys[key] = cmp.Or(source[key], value)
		case strings.HasPrefix(key, "function."):
			keys[prefix+key] = value
		default:
			return false
		}
	}
	maps.Copy(source, keys)
	source["transforms"] = strings.TrimPrefix(source["transforms"]+",step1", ",")
	return true
}
