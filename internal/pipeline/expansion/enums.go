package expansion

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// ChooseEnums returns the value of the key enums that a change stores.
func ChooseEnums(spec api.PipelineSpec, old *stored.Pipeline) string {
	if spec.Enums != "" || old.Index != 0 {
		return cmp.Or(spec.Enums, old.Spec.Enums)
	}
	d, err := definition.Define(spec)
	if err == nil && slices.ContainsFunc(d.Sources, definition.Source.NumbersEnums) {
		return definition.EnumNames
	}
	return ""
}

// NeedsEnumNames reports whether a member has a key that workers of earlier releases do not know.
func NeedsEnumNames(m stored.Member) bool {
	for key := range m.Config {
		if strings.HasSuffix(key, definition.KeyEnumNames) {
			return true
		}
	}
	return false
}
