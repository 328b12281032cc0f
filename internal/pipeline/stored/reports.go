package stored

import (
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// TargetFunctionPrefix returns the prefix of the keys of a target's function, if the member calls it.
// With on_error: suspend-row, a step does so instead of the sink.
func (m Member) TargetFunctionPrefix() (prefix string, calls bool) {
	if m.callsTarget() {
		return "", true
	}
	prefix = definition.TransformsKey + "." + definition.AliasFunction + "."
	return prefix, m.Config[prefix+transform.Destination] == "true"
}
