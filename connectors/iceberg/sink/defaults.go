package sink

import (
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"github.com/apache/iceberg-go"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// exactInFloat is the largest integer that survives as a default: the library reads them as float64.
const exactInFloat = 1 << 53

// filling returns the value that a source's rows got when the column was added, as the default that
// readers show for older rows. filled is false if they got null. If the value is unknown, or the library
// cannot store it, filled is true and the literal is nil.
func filling(c *record.Column, to iceberg.Type) (_ iceberg.Literal, filled bool) {
	text, known := c.FilledWith()
	d := record.Text([]byte(text))
	if c.Filled != nil {
		d = *c.Filled
	} else if !known {
		return nil, c.Added && c.HasDefault
	}
	v, err := valueOf(c, to, d)
	if err != nil || v.IsNull() {
		return nil, err != nil
	}
	switch to.(type) {
	case iceberg.BooleanType:
		return iceberg.NewLiteral(v.Int() != 0), true
	case iceberg.Int32Type:
		return iceberg.NewLiteral(int32(v.Int())), true
	case iceberg.Int64Type:
		if -exactInFloat <= v.Int() && v.Int() <= exactInFloat {
			return iceberg.NewLiteral(v.Int()), true
		}
	case iceberg.Float32Type:
		return iceberg.NewLiteral(v.Float32()), true
	case iceberg.Float64Type:
		return iceberg.NewLiteral(v.Float64()), true
	case iceberg.StringType:
		return iceberg.NewLiteral(string(v.B)), true
	}
	// iceberg-go 0.7 writes days and times as numbers, which keep DuckDB from reading the table at all.
	return nil, true
}

// unfilledPrefix begins the table properties that name columns whose older rows lack the source's
// default. They keep the finding across restarts.
const unfilledPrefix = "millrace.unfilled."

// unfilledCheck and a table name the check of these findings.
const unfilledCheck = "defaults of "

func (tgt *target) reportUnfilled(t *task) {
	var findings []connectors.Finding
	for _, name := range slices.Sorted(maps.Keys(tgt.Properties())) {
		if column, ok := strings.CutPrefix(name, unfilledPrefix); ok {
			findings = append(findings, connectors.Finding{
				Code: connectors.CodeCopyDiffers, Table: tgt.name,
				Message: fmt.Sprintf("older rows of table %s have null in column %q, because the sink cannot store "+
					"the default that the source gave them", tgt.name, column),
				Fix: "let the source read the table again, remove the table property " + name + ", and restart the task",
			})
		}
	}
	t.tc.SetFindings(unfilledCheck+tgt.name, findings...)
}

// writeDefault returns the value of a field that the source lacks: its write-default, or null.
func writeDefault(f iceberg.NestedField) (record.Datum, error) {
	switch v := f.WriteDefault.(type) {
	case nil:
		return record.Null(), nil
	case []byte:
		return record.Bytes(v), nil
	case float64:
		if _, long := f.Type.(iceberg.Int64Type); long && math.Abs(v) >= exactInFloat {
			return record.Null(), errors.New("the number is too large to be read exactly")
		}
	case string:
		switch f.Type.(type) {
		case iceberg.BinaryType, iceberg.FixedType:
			b, err := hex.DecodeString(v)
			return record.Bytes(b), err
		}
	}
	text, err := json.Marshal(f.WriteDefault)
	if err != nil {
		return record.Null(), err
	}
	v, err := parseJSON(text)
	if err != nil {
		return record.Null(), err
	}
	if _, nested := f.Type.(iceberg.NestedType); nested {
		return nestedOf(&textColumn, f.Type, record.Text(text))
	}
	return leafOf(f.Type, v)
}
