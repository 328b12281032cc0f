package expansion

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// FormatLosses describes the values that a source's format changes before any target sees them.
func FormatLosses(source definition.Settings) (losses []string) {
	format, system := convert.NameOf(source["value.converter"]), stored.Member{Config: source}.AsSource()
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
func keepTypes(c definition.Settings) {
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
func (d *Blueprint) keepTypesInSink(c definition.Settings) {
	var old stored.Member
	if d.Stored != nil {
		old = d.Stored.Member(c[config.Name])
	}
	getsFirstStep := old.Config[definition.TransformsKey] == "" && c[definition.TransformsKey] != ""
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
func (d *Blueprint) inheritSpelling(part string, c definition.Settings) {
	if !slices.Contains(d.TargetNames(), part) || !d.Target(part).Endpoint.Target.Events {
		return
	}
	for _, key := range []string{"value.converter.canal.enum.mode", "value.converter.timestamp.zone"} {
		first := d.Sources[0]
		value := first.Config[key]
		if value == "" || slices.ContainsFunc(d.Sources, func(s definition.Source) bool { return s.Config[key] != value }) {
			continue
		}
		if d.Stored != nil && d.Stored.End(first.Name).Config[key] == value {
			if old := d.Stored.Member(c[config.Name]); old.Name != "" && old.Config[key] == "" {
				continue
			}
		}
		c[key] = cmp.Or(c[key], value)
	}
}

// sharedDatabase returns the name of the database that contains the schemas of all sources, or "".
// It is also empty if a source's schemas are its databases, as in MySQL.
func (d *Blueprint) sharedDatabase() (name string) {
	for i, s := range d.Sources {
		if s.Endpoint.Source.HomeSchema == "" || i > 0 && s.Address.Path != name {
			return ""
		}
		name = s.Address.Path
	}
	return name
}

// placeFormats keeps the connectors that change a format off the workers of earlier releases, which
// would send Canal JSON. It also gives them the database for their envelopes.
func placeFormats(members []stored.Member, database string) {
	for _, m := range members {
		prefix, _ := m.TargetFunctionPrefix()
		ofSelection := m.Config[transform.SelectFormat] +
			m.Config[definition.TransformsKey+"."+definition.AliasSelect+".format"]
		if ofSelection != "" || m.Config[prefix+transform.Format] != "" {
			m.Config[config.PlacementLabels] = definition.JoinList(m.Config[config.PlacementLabels], config.FormatsLabel+"=true")
			if database != "" {
				m.Config[config.StreamDatabase] = database
			}
		}
	}
}
