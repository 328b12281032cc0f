package clickhousesink

import (
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// TakesPartialUpdates implements connectors.PartialUpdater.
func (*task) TakesPartialUpdates(config map[string]string) bool {
	return follow.HasShape(config, tables.SoftDelete)
}
