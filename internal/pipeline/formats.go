package pipeline

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/config"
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

// keepTypesInSink is keepTypes for the steps inside a sink, which encode their results with the sink's
// converters. A stored sink without the key gets it only with its first step: the copies behind
// earlier steps may have other column types, and would reject the rows.
func (d *definition) keepTypesInSink(c settings) {
	var old Member
	if d.stored != nil {
		old = d.stored.member(c[config.Name])
	}
	getsFirstStep := old.Config[transformsKey] == "" && c[transformsKey] != ""
	for _, converter := range []string{config.KeyConverter, config.ValueConverter} {
		key := converter + "." + convert.ExactSchemas
		switch convert.NameOf(c[converter]) {
		case convert.Avro, convert.Protobuf, convert.JSONSchema:
			if old.Config[converter] == "" || old.Config[key] != "" || getsFirstStep {
				c[key] = cmp.Or(c[key], "true")
			}
		}
	}
}

// inheritSpelling gives a connector of a target of events the spelling of Canal JSON that all sources
// have. Its steps would otherwise turn the names of enums into numbers. A stored connector without the
// key stays as it is.
func (d *definition) inheritSpelling(part string, c settings) {
	if !slices.Contains(d.targetNames(), part) || !d.target(part).endpoint.Target.Events {
		return
	}
	for _, key := range []string{"value.converter.canal.enum.mode", "value.converter.timestamp.zone"} {
		first := d.sources[0]
		value := first.Config[key]
		if value == "" || slices.ContainsFunc(d.sources, func(s source) bool { return s.Config[key] != value }) {
			continue
		}
		if d.stored != nil && d.stored.End(first.Name).Config[key] == value {
			if old := d.stored.member(c[config.Name]); old.Name != "" && old.Config[key] == "" {
				continue
			}
		}
		c[key] = cmp.Or(c[key], value)
	}
}

// checkFormat checks a target's own format, which is made from Canal JSON.
func (d *definition) checkFormat(path string, t target) error {
	if t.Format == "" {
		return nil
	}
	hasOtherFormat := func(s source) bool {
		return !slices.Contains([]string{"", convert.CanalJSON}, convert.NameOf(s.Config[config.ValueConverter]))
	}
	switch can := t.endpoint.Target; {
	case !can.Events || can.OwnMessages:
		return invalid(path, "only Kafka, queues, HTTP endpoints and functions have this key; a file's format is "+
			"in its URL")
	case t.takesTransactions():
		return invalid(path, "a function with per: transaction gets changes, and no messages; remove the key")
	case t.Truncations == truncationsSend:
		return invalid(path, "only Canal JSON has a message for truncations; remove truncations: send")
	case slices.ContainsFunc(d.sources, hasOtherFormat):
		return invalid(path, "the sources must write Canal JSON; remove value.converter from their config")
	}
	return checkChoice(path, t.Format, transform.FormatDebezium, transform.FormatDebeziumPayload)
}

// placeFormats keeps the connectors that change a format off the workers of earlier releases, which
// would send Canal JSON.
func placeFormats(members []Member) {
	for _, m := range members {
		prefix, _ := m.targetFunctionPrefix()
		ofSelection := m.Config[transform.SelectFormat] + m.Config[transformsKey+"."+aliasSelect+".format"]
		if ofSelection != "" || m.Config[prefix+transform.Format] != "" {
			m.Config[config.PlacementLabels] = joinList(m.Config[config.PlacementLabels], config.FormatsLabel+"=true")
		}
	}
}
