package revision

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/contract"
)

// ContinuesDatabase reports whether an earlier pipeline has a sink's target, with the same database
// and purpose.
func (c *Change) ContinuesDatabase(earlier *stored.Pipeline, sink stored.Member) bool {
	if earlier.Member(sink.Name).Name != "" {
		return true
	}
	now := c.Spec.Targets[slices.Index(c.TargetNames(), sink.Part)]
	return earlier.End(sink.Part).Name != "" && slices.ContainsFunc(earlier.Spec.Targets, func(t api.PipelineTarget) bool {
		return t.URL == now.URL && t.Schema == now.Schema && t.For == now.For
	})
}

// InheritInstalled copies the keys of installed schemas from an earlier form of the pipeline.
func (c *Change) InheritInstalled(earlier *stored.Pipeline) {
	for _, m := range c.Next.With(api.RoleTarget) {
		old := earlier.End(m.Part)
		if !old.HasInstalledSchema() || !c.ContinuesDatabase(earlier, m) {
			continue
		}
		for key, value := range old.Config {
			if _, set := m.Config[key]; !set && strings.HasPrefix(key, contract.InstalledSchemaKey) {
				m.Config[key] = value
			}
		}
	}
}
