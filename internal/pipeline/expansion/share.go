package expansion

import (
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// CanShare reports whether further tasks speed a connector up, and keep its limits.
func CanShare(d *definition.Definition, m stored.Member) bool {
	if can := m.HasHelpers() && m.Config[config.MaxRecordsPerSecond] == ""; !can || m.Role == api.RoleSource {
		return can
	}
	t := d.Target(m.Part)
	// Other targets than SQL need large blocks, and expect single rows only for their own steps.
	fillsBlocks := m.AsTarget().Transactions || len(t.Steps) > 0 || groupsRows(d, d.Sources[0])
	return len(d.Sources) == 1 && t.Shape == definition.ShapeMirror && d.Spec.ShardColumn == "" && fillsBlocks
}
