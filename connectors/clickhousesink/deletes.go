package clickhousesink

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// A delete is a row too. With empty values it would lie in the partition of 1970, and a TTL would
// remove it before it has replaced its row. So it keeps the old values that place it.

// ttlOf returns the TTL clause of an engine as the server prints it, or "".
func ttlOf(engine string) string {
	masked := maskQuotes(engine)
	begin := strings.Index(masked, " TTL ")
	if begin < 0 {
		return ""
	}
	clause, _, _ := strings.Cut(masked[begin:], " SETTINGS ")
	return engine[begin : begin+len(clause)]
}

// namesIn returns the words of an expression that can be columns.
func namesIn(expression string) (names []string) {
	for _, word := range token.FindAllString(expression, -1) {
		if name, _ := unquote([]byte(word)); word[0] != '\'' {
			names = append(names, string(name))
		}
	}
	return names
}

// placeDelete gives a delete the old row's key and placing values. Placing values that the event
// lacks stay absent, and make the row partial: the sink then reads them from the table.
func (rc *rowCollector) placeDelete(tgt *target, r *row, before record.Row) {
	if r.data, r.partial = before, false; len(tgt.placing) == 0 || len(tgt.arranged) > 0 { // relocate places it
		return
	}
	r.data = slices.Repeat(record.Row{record.Null()}, len(before))
	for to, at := range r.shape.at {
		switch c := &tgt.columns[to]; {
		case at < 0:
		case slices.Contains(r.shape.identity, to):
			r.data[at] = before[at]
		case !slices.Contains(tgt.placing, c.name):
		case rc.isStorable(c, &r.shape.src.Columns[at], before[at]):
			r.data[at] = before[at]
		case rc.mayComplete(tgt, r) && !c.typ.nested() && c.typ.kind != kindOther:
			r.data[at], r.partial = record.Datum{Kind: record.KindAbsent}, true
		}
	}
}

// mayComplete reports whether a delete may be written as a partial row. Such a row loses against a
// stored one of the same version, so no other kind of change may precede it in its message.
func (rc *rowCollector) mayComplete(tgt *target, r *row) bool {
	if rc.cfg.following.Shape != tables.Mirror {
		return false
	}
	p := rc.batch.pending[tgt.name]
	if r.nth == 0 || p == nil || len(p.rows) == 0 {
		return r.nth == 0
	}
	last := &p.rows[len(p.rows)-1]
	return last.deleted && last.partial && last.from == r.from && last.offset == r.offset
}

func (rc *rowCollector) isStorable(c *column, from *record.Column, d record.Datum) bool {
	_, err := c.written(nil, rc.cfg.options, from, d)
	return d.Kind > record.KindNull && err == nil
}
