package expansion

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// addContextKeys adds the keys with which a source reads contexts.
func addContextKeys(d *definition.Definition, c definition.Settings, s definition.Source) {
	if s.Context == nil {
		return
	}
	c[connectors.ContextTableKey], c[connectors.ContextPrefixKey] = s.ContextTable(), s.Context.Prefix
	c[connectors.ContextExcludeKey] = strings.Join(ExcludedFromContext(d, s), ",")
}

// ExcludedFromContext returns the sorted members that a source with a context leaves out.
func ExcludedFromContext(d *definition.Definition, s definition.Source) []string {
	excluded := slices.Clone(s.Context.Exclude)
	for _, mask := range ContextMasks(d, s) {
		excluded = append(excluded, mask.Columns...)
	}
	slices.Sort(excluded)
	return slices.Compact(excluded)
}

// ContextMask is a step that would change the rows of a context table.
type ContextMask struct {
	Step definition.Step
	// Columns are the changed columns. The step may also change others, unless known is true.
	Columns []string
	Known   bool
}

// ContextMasks returns the steps that may hide members of a source's context.
func ContextMasks(d *definition.Definition, s definition.Source) (masks []ContextMask) {
	table := s.ContextTable()
	for _, step := range definition.EveryStep(d.Spec) {
		if table == "" || !step.Applies(table) || definition.KeepsState(step.Keys) && step.Function == "" {
			continue
		}
		mask := ContextMask{Step: step}
		if m, err := definition.InspectMapping(step.Mapping); err == nil {
			if m.IsFilter() {
				continue
			}
			mask.Columns, mask.Known = m.Usage().Changed()
		}
		if s.Endpoint.Source.Documents && slices.Contains(mask.Columns, "doc") { // the context has its members
			mask.Columns, mask.Known = nil, false
		}
		masks = append(masks, mask)
	}
	return masks
}
