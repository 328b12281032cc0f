package convert

import "github.com/millrace/millrace/connectors/record"

// addedParam is the schema parameter with the value of the rows that are older than a column, as JSON. The schema's
// default does not tell it: a default can change, MySQL fills NOT NULL columns without one, and Debezium omits those of
// TEXT and BLOB. Avro writes the parameters of a plain type only if this one is among them.
const addedParam = "__millrace.added"

// describeForStream adds the parameters that an exact copy needs. Other topics keep Debezium's own schemas.
func (e *dbzColumn) describeForStream(postgres bool) {
	if d, ok := filledDatum(e.col, postgres); ok && e.form != formArray && e.refuse(d) == nil {
		e.schema.Params = append(e.schema.Params, [2]string{addedParam, string(e.append(nil, d))})
	} else if !e.col.Added && e.schema.Default != nil || e.form == formWrapped {
		e.schema.Params = append(e.schema.Params, [2]string{addedParam, "null"})
	}
	if e.form == formWrapped && paramOf(e.schema, sourceType) == "" {
		e.schema.Params = append(e.schema.Params, [2]string{sourceType, e.col.Type})
	}
}

// filledDatum returns the value that older rows got for an added column.
func filledDatum(c *record.Column, postgres bool) (record.Datum, bool) {
	as := *c
	switch {
	case postgres && c.Filled == nil && !c.HasDefault: // only MySQL fills NOT NULL columns by itself
		return record.Datum{}, false
	case c.Filled == nil:
		as.Default, as.HasDefault = c.FilledWith()
	case postgres || c.Filled.Kind != record.KindText:
		return *c.Filled, c.Filled.Kind != record.KindNull
	default: // MySQL's earlier default
		as.Default, as.HasDefault = string(c.Filled.B), true
	}
	switch {
	case c.Family == record.FamilyText, c.Family == record.FamilyJSON, asText(c.Family):
		return record.Text([]byte(as.Default)), as.HasDefault
	case c.Family == record.FamilyBlob:
		return record.Bytes([]byte(as.Default)), as.HasDefault
	}
	return defaultDatum(&as)
}

// addedValue returns the value of a field in older rows, or nil. Without addedParam it is the default.
func addedValue(s *record.Schema) any {
	var v any
	if unmarshalNumbers([]byte(paramOf(s, addedParam)), &v) != nil {
		return s.Default
	}
	if v == nil {
		return nil
	}
	if value, err := readValue(s, v, false); err == nil {
		return value
	}
	return s.Default
}
