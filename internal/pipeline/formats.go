package pipeline

import (
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/convert"
)

// formatLosses describes the values that a source's format changes before any target sees them.
func formatLosses(source settings) (losses []string) {
	format, class := convert.NameOf(source["value.converter"]), source[config.ConnectorClass]
	if format == "" || format == convert.CanalJSON || class == classMongoDB {
		return nil
	}
	if class == classMySQL && format != convert.JSON {
		losses = append(losses, "The format "+format+" writes zero dates as NULL. "+
			"In a NOT NULL column they become its default, or 1970-01-01.")
	}
	if format != convert.Avro && format != convert.JSONSchema && source["value.converter.schemas.enable"] != "true" {
		losses = append(losses, "The format "+format+" omits defaults. "+
			"Older rows lack the default of an added column until you reload the table.")
	}
	return losses
}
