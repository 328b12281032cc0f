package connect

import (
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
)

// decodeProblem returns the problem that a plugin reports for a key. Kafka Connect's API, and so the
// contract of plugins, has only a sentence for it. A sentence in a standard form gets its kind back.
func decodeProblem(key, value, sentence string) configdef.Problem {
	if missing := configdef.Missing(key); sentence == missing.Message {
		return missing
	}
	for _, p := range []configdef.Problem{
		configdef.Invalid(key, configdef.Short(value), ""), configdef.Unusable(key, value, ""),
	} {
		if cause, ok := strings.CutPrefix(sentence, p.Message); ok {
			p.Message, p.Cause = sentence, cause
			return p
		}
	}
	return configdef.Problem{Key: key, Value: value, Message: sentence}
}
