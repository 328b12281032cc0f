package sqlsink

import (
	"bytes"
	"context"
	"regexp"
	"slices"
	"strings"
	"time"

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
	onStream bool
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
		strict := t.traits.StrictValues && (zero || nul || t.widensClock(f))
		rewritten := rewritesText(f) || converterOf(f, t.choices.installed) != nil
		if strict || t.limitsRange(f) || rewritten {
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
		if convert := converterOf(f, t.choices.installed); convert != nil {
			c.Before, c.After = convert.apply(c.Before, f.At), convert.apply(c.After, f.At)
			continue
		}
		if t.traits.StrictValues || t.limitsRange(f) {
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
		case !f.To.Rounds && rewritesText(f) && !t.choices.expectsRewrite(f) && !unchangedText.Match(text):
			f.To.Rounds = true
			t.schema.rounder.ReportRewritten(tgt.Name, f.To.Name, f.To.Text)
		}
	}
	return nil
}

// unchangedText matches the UUIDs and the JSON that servers certainly print as they got them.
var unchangedText = regexp.MustCompile(`^([0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|\{\}|\[\]|null|true|false)$`)

// replaceValue returns the row, or a copy with a replacement for the field's value.
func (t *replacer) replaceValue(f sqldb.Field, row record.Row, count *replaced) record.Row {
	if f.At >= len(row) {
		return row
	}
	d := row[f.At]
	switch {
	case !t.traits.StrictValues:
		var ok bool
		if d, ok = withinRange(f, d); !ok {
			return row
		}
		count.outOfRange++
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

// beyondMonth reports whether a text begins with a day that its month lacks. MySQL stores such days
// with ALLOW_INVALID_DATES.
func beyondMonth(text []byte) bool {
	if len(text) < len(time.DateOnly) || string(text[8:10]) < "29" {
		return false
	}
	_, err := time.Parse(time.DateOnly, string(text[:len(time.DateOnly)]))
	return err != nil
}

// zeroDateFor returns the replacement of a zero date. On a stream topic, a column that needs a value gets -infinity. In
// a key that stands only for 0000-00-00, so that keys stay distinct.
func (t *replacer) zeroDateFor(f sqldb.Field, d record.Datum) (record.Datum, bool) {
	zero := d.Kind == record.KindText && (sqldb.ZeroDated(d.B) || t.onStream && beyondMonth(d.B)) &&
		sqldb.PlainMoment(d.B) ||
		d.Kind == record.KindInt && d.Int() == 0 && f.From.Family == record.FamilyTimestamp && !tables.Zoned(f.From)
	switch {
	case !zero:
		return d, false
	case !sqldb.NotNull(f.To):
		return record.Null(), true
	}
	return record.Text([]byte("-infinity")), t.onStream && (!f.To.Key || len(bytes.Trim(d.B, "0-:. ")) == 0)
}
