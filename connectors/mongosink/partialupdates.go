package mongosink

import (
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// TakesPartialUpdates implements connectors.PartialUpdater.
func (*mirror) TakesPartialUpdates(config map[string]string) bool {
	return follow.HasShape(config, tables.SoftDelete)
}
