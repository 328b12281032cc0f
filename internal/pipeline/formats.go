package pipeline

import (
	"cmp"

	"github.com/millrace/millrace/internal/format/convert"
)

// formatLosses describes the values that a source's format changes before any target sees them.
func formatLosses(source settings) (losses []string) {
	format, system := convert.NameOf(source["value.converter"]), Member{Config: source}.AsSource()
	if format == "" || format == convert.CanalJSON || system.Documents {
		return nil
	}
	if system.ZeroDates && format != convert.JSON {
		losses = append(losses, "The format "+format+" writes zero dates as NULL. "+
			"In a NOT NULL column they become its default, or 1970-01-01.")
	}
	switch {
	case format == convert.JSON:
		losses = append(losses,
			"The format json has no types. Targets get decimals and times as text, and bytes as Base64.")
	case format == convert.Debezium && source[keySchemas] != "true":
		losses = append(losses, "Without "+keySchemas+"=true, the format "+format+" has no types. Targets get times as "+
			"numbers, decimals as Base64, and unsigned values from 2^63 on as negative numbers.")
	}
	return losses
}

const keySchemas = "value.converter.schemas.enable"

// keepTypes makes the converter of a source or step write exact schemas, unless the user has decided otherwise.
func keepTypes(c settings) {
	key := "value.converter." + convert.ExactSchemas
	switch convert.NameOf(c["value.converter"]) {
	case convert.Debezium:
		c[keySchemas] = cmp.Or(c[keySchemas], "true")
	case convert.Avro, convert.Protobuf, convert.JSONSchema:
		c[key] = cmp.Or(c[key], "true")
	}
}
