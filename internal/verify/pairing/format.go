package pairing

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/verify"
)

// messages describes the converter of a source. It is zero if that changes no values.
type messages struct {
	// envelope means that values have Debezium's forms, and untyped that no schema explains them.
	envelope, untyped bool
	// zeroDates means that the source has such dates.
	zeroDates bool
}

func (e *End) messages() messages {
	if e.Plugin == nil {
		return messages{}
	}
	endpoint := connectors.EndpointOf(e.Plugin.Class)
	if endpoint == nil || endpoint.Source == nil || endpoint.Source.Documents {
		return messages{}
	}
	given := cmp.Or(e.resolved[config.ValueConverter], e.Plugin.ValueConverter)
	name, schemas := convert.NameOf(given), e.resolved[config.ValueConverter+".schemas.enable"]
	if name == convert.JSON && given != name { // Kafka Connect's class
		name, schemas = cmp.Or(e.Plugin.JSONConverter, name), cmp.Or(schemas, "true")
	}
	switch name {
	case convert.JSON:
		return messages{untyped: true}
	case convert.Debezium, convert.Avro, convert.Protobuf, convert.JSONSchema:
		untyped := name == convert.Debezium && schemas != "true"
		return messages{envelope: true, untyped: untyped, zeroDates: endpoint.Source.ZeroDates}
	}
	return messages{}
}

// ReplacesZeroDates is as in verify.Format.
func (e *End) ReplacesZeroDates() bool { return e.messages().zeroDates }

// asNamedInMessages returns tables with the names that a sink sees. Plain rows have no database.
func (e *End) asNamedInMessages(tables []connectors.SurveyedTable) []connectors.SurveyedTable {
	if m := e.messages(); m.envelope || !m.untyped {
		return tables
	}
	tables = slices.Clone(tables)
	for i, t := range tables {
		tables[i].Table = new(*t.Table)
		tables[i].Table.Catalog, tables[i].Table.Database = "", ""
	}
	return tables
}

// format says how a source's messages change the values of a table.
func (e *End) format(t *record.Table) verify.Format {
	m := e.messages()
	f := verify.Format{ReplacesZeroDates: m.zeroDates, Columns: t.Columns}
	f.ReplacesInvalidText = e.resolved["invalid.text"] == "replace"
	if e.Stream() != "" { // other sinks often write to typed tables, which restore the values
		modes := cmp.Or(t.Envelope, &record.Envelope{})
		f.Untyped, f.Changes = m.untyped, func(c *record.Column) bool { return m.changes(c, modes) }
	}
	return f
}

// changes reports whether a sink gets other values for a column than the source has.
func (m messages) changes(c *record.Column, modes *record.Envelope) bool {
	bare := m.envelope && m.untyped
	switch c.Family {
	case record.FamilyBinary, record.FamilyVarbinary, record.FamilyBlob:
		return m.untyped || m.envelope && cmp.Or(modes.Binary, "bytes") != "bytes"
	case record.FamilyGeometry, record.FamilyVector:
		return m.untyped
	case record.FamilyInterval, record.FamilyTimeZoned, record.FamilyBits:
		return m.envelope
	case record.FamilyTime, record.FamilyDateTime:
		return bare || m.envelope && modes.TimePrecision == "connect" && c.Scale > 3
	case record.FamilyDate, record.FamilyTimestamp, record.FamilyInstant, record.FamilyDecimal, record.FamilyNumeric,
		record.FamilyBit:
		return bare
	case record.FamilyBigInt:
		return bare && c.Unsigned
	case record.FamilyArray:
		return m.untyped || c.Items != nil && m.changes(c.Items, modes)
	default:
		return false
	}
}
