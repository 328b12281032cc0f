package sqlsink

import (
	"bytes"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// replacer replaces and counts the values that the target cannot store, and reports text that a column rewrites.
type replacer struct {
	*session
	schema              *schema
	counts              *counters
	zeroDates, nulBytes bool
	// onStream is true if the task reads stream topics.
	onStream  bool
	rewritten []connectors.Finding
}

func newReplacer(s *schema) *replacer {
	return &replacer{
		session: s.session, schema: s, counts: s.counts,
		zeroDates: s.v.String(ZeroDates) == "null", nulBytes: s.v.String(tables.NULBytes) == "replace",
	}
}

// watches returns the fields of a shape whose values replaceValues must look at.
func (t *replacer) watches(s *sqldb.Shape) []sqldb.Field {
	if s.Watched != nil {
		return s.Watched
	}
	s.Watched = []sqldb.Field{}
	for _, f := range s.Fields {
		zero := t.zeroDates && f.To.Times == sqldb.Moments
		nul := t.nulBytes && (sqldb.Textual(f.To) || f.To.Type.Base == "jsonb")
		if t.traits.StrictValues && (zero || nul || t.widensClock(f)) || rewritesText(f) {
			s.Watched = append(s.Watched, f)
		}
	}
	return s.Watched
}

// widensClock reports whether a column becomes an interval for a TIME of MySQL that is no time of day.
func (t *replacer) widensClock(f sqldb.Field) bool {
	return t.onStream && t.policy.Evolve && f.From.Family == record.FamilyTime &&
		f.To.Type.Base == "time without time zone"
}

// rewritesText reports whether a column parses the source's text, and prints it in a form of its own.
func rewritesText(f sqldb.Field) bool {
	base := f.To.Type.Base
	parses := base == "uuid" || base == "jsonb" || base == "json" && f.To.Cast == "" // PostgreSQL's json keeps the text
	return parses && (tables.DeclaredText(f.From) || f.From.Type == verbatimJSON)
}

// replaceValues gives c rows that the target can store. The record's own rows stay as they are.
func (t *replacer) replaceValues(ctx context.Context, tgt *sqldb.Table, s *sqldb.Shape, c *record.ChangeEvent) error {
	var uncounted replaced
	for _, f := range t.watches(s) {
		if t.traits.StrictValues {
			c.Before, c.After = t.replaceValue(f, c.Before, &uncounted), t.replaceValue(f, c.After, &t.counts.uncommitted)
		}
		if f.At >= len(c.After) || c.After[f.At].Kind != record.KindText {
			continue
		}
		switch text := c.After[f.At].B; {
		case f.To.Times == sqldb.Clocks && !sqldb.TimeOfDay(text):
			if err := t.schema.widenColumn(ctx, tgt, f.To, "interval"); err != nil {
				return tables.OfTable(tgt.Name, err)
			}
		case !f.To.Rounds && rewritesText(f) && !unchangedText.Match(text):
			f.To.Rounds = true
			t.reportRewritten(tgt, f.To)
		}
	}
	return nil
}

// unchangedText matches the UUIDs and the JSON that servers certainly print as they got them.
var unchangedText = regexp.MustCompile(`^([0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|\{\}|\[\]|null|true|false)$`)

// rewrittenMax bounds the reported columns (I8).
const rewrittenMax = 1000

func (t *replacer) reportRewritten(tgt *sqldb.Table, c *sqldb.Column) {
	f := connectors.Finding{
		Code: connectors.CodeValuesChanged, Table: tgt.Name,
		Message: fmt.Sprintf("Column %s of table %s is %s, which does not keep the spelling of the source's text.",
			c.Name, tgt.Name, c.Text),
		Fix: "Make the column text, or set " + tables.Rounding + "=true to accept this.",
	}
	accepted := t.v.IsSet(tables.Rounding) && t.v.Bool(tables.Rounding)
	if !accepted && len(t.rewritten) < rewrittenMax && !slices.Contains(t.rewritten, f) {
		t.rewritten = append(t.rewritten, f)
		t.tc.SetFindings("rewritten text", slices.Clone(t.rewritten)...)
	}
}

// replaceValue returns the row, or a copy with a replacement for the field's value.
func (t *replacer) replaceValue(f sqldb.Field, row record.Row, count *replaced) record.Row {
	if f.At >= len(row) {
		return row
	}
	d := row[f.At]
	switch {
	case f.To.Times == sqldb.Moments:
		var ok bool
		if d, ok = t.zeroDateFor(f, d); !ok {
			return row
		}
		count.zeroDates++
	case !t.nulBytes || d.Kind != record.KindText:
		return row
	case f.To.Type.Base == "jsonb" && bytes.Contains(d.B, []byte(`\u0000`)):
		if d.B = []byte(jsonNULs.Replace(string(d.B))); d.Equal(row[f.At]) {
			return row
		}
		count.nulBytes++
	case bytes.IndexByte(d.B, 0) >= 0:
		d.B = bytes.ReplaceAll(d.B, []byte{0}, []byte("\uFFFD"))
		count.nulBytes++
	default:
		return row
	}
	row = slices.Clone(row)
	row[f.At] = d
	return row
}

// jsonNULs skips escaped backslashes.
var jsonNULs = strings.NewReplacer(`\\`, `\\`, `\u0000`, `\ufffd`)

// zeroDateFor returns the replacement of a zero date. On a stream topic, a column that needs a value gets -infinity. In
// a key that stands only for 0000-00-00, so that keys stay distinct.
func (t *replacer) zeroDateFor(f sqldb.Field, d record.Datum) (record.Datum, bool) {
	zero := d.Kind == record.KindText && sqldb.ZeroDated(d.B) && sqldb.PlainMoment(d.B) ||
		d.Kind == record.KindInt && d.Int() == 0 && f.From.Family == record.FamilyTimestamp && !tables.Zoned(f.From)
	switch {
	case !zero:
		return d, false
	case !sqldb.NotNull(f.To):
		return record.Null(), true
	}
	return record.Text([]byte("-infinity")), t.onStream && (!f.To.Key || len(bytes.Trim(d.B, "0-:. ")) == 0)
}
