package rowtrace

import (
	"context"
	"encoding/hex"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/trace"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/derive"
)

func nameOf(t connectors.SurveyedTable) string { return t.Table.Database + "." + t.Table.Name }

// survey returns the names of a database's tables.
func (r *row) survey(ctx context.Context, source stored.Member) (names []string) {
	if source.AsSource().Records {
		r.note("The source is no database, so the trace cannot look the row up there.")
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sourceTime)
	defer cancel()
	end, tables, err := r.Survey(ctx, source.Name)
	if err != nil {
		r.note("The source cannot be read: %s", r.Explain(err))
		return nil
	}
	r.end, r.tables = end, tables
	for _, t := range tables {
		names = append(names, nameOf(t))
	}
	return names
}

// keyColumns returns the columns of the table's key at the source, and whether the table was surveyed.
func (r *row) keyColumns() (table *record.Table, key []record.Column, isKnown bool) {
	at := slices.IndexFunc(r.tables, func(t connectors.SurveyedTable) bool { return nameOf(t) == r.Table })
	if at < 0 {
		return nil, nil, false
	}
	table = r.tables[at].Table
	for _, name := range change.KeyOf(table) {
		i := slices.IndexFunc(table.Columns, func(c record.Column) bool { return c.Name == name })
		if i >= 0 && !slices.Contains(r.end.Source.Added, name) {
			key = append(key, table.Columns[i])
		}
	}
	return table, key, true
}

// readKey parses the order's key. It returns the refusal of a wrong request, or "".
func (r *row) readKey(ctx context.Context) (refusal string) {
	_, columns, isKnown := r.keyColumns()
	switch {
	case !r.Pipeline.Selects(r.Table):
		return ""
	case r.Pipeline.IsSum(r.Table):
		return fmt.Sprintf("A sum makes table %s: trace a row of the table that it counts", r.Table)
	case !isKnown:
		return ""
	case len(columns) == 0:
		return fmt.Sprintf("Table %s has no key, so a trace cannot tell its rows apart", r.Table)
	}
	var names []string
	for _, c := range columns {
		names = append(names, c.Name)
	}
	key, err := trace.ParseKey(r.order.Key, names)
	if err != nil {
		return fmt.Sprintf("In table %s, %v", r.Table, err)
	}
	r.key, r.Key = key, key.String()
	// A mask may give the key another type, and the user may mean that form.
	if _, _, err := r.condition(columns); err != nil {
		if !r.hidesKey(ctx, r.Steps.Route(r.end, r.tables, r.routes[0].Hops[0].Steps)) {
			return fmt.Sprintf("Table %s cannot have the key %s: %v", r.Table, r.Key, err)
		}
	}
	return ""
}

// readSource returns the facts before the first topic, except the search.
func (r *row) readSource(ctx context.Context) (trace.Source, error) {
	hop := r.routes[0].Hops[0]
	s := trace.Source{IsPaused: hop.IsPaused, Trouble: troubleOf(r.order.Status, r.Source)}
	if s.IsPaused || s.Trouble != "" {
		r.note("The source is paused or has a problem, so Kafka may lack the latest changes.")
	}
	if slices.ContainsFunc(hop.Steps, func(s definition.Step) bool { return s.Applies(r.Table) }) {
		r.note("Steps run inside the source, so Kafka has only the changes that they have passed.")
	}
	if r.key != nil {
		s.Steps = r.lookUp(ctx, hop.Steps)
	}
	s.Presence, s.Key = r.AtSource, r.Key
	var err error
	s.Waits, err = r.readQueues(ctx, hop, false)
	return s, err
}

// lookUp reads the source's row, and runs it through the steps inside the source. It then takes the
// key as Kafka has it, because a mask or a collation may spell it differently.
func (r *row) lookUp(ctx context.Context, steps []definition.Step) (passage trace.Passage) {
	route := r.Steps.Route(r.end, r.tables, steps)
	if !r.order.SeesSource && r.hidesKey(ctx, route) {
		r.note("A mask may hide the key, so only an admin can look the row up at the source. " +
			"The trace has searched Kafka for the key as given.")
		return passage
	}
	r.sourceLabel = r.key.String()
	_, columns, _ := r.keyColumns()
	where, keys, err := r.condition(columns)
	var found *api.NodeMessage
	if err == nil {
		read, cancel := context.WithTimeout(ctx, sourceTime)
		defer cancel()
		found, err = route.ReadRow(read, r.Table, where, keys)
	}
	if err != nil {
		r.note("The row cannot be looked up at the source: %s", r.Explain(err))
		return passage
	}
	if found == nil {
		r.AtSource = api.RowAbsent
		return passage
	}
	r.AtSource = api.RowPresent
	passage, results := r.Steps.Follow(ctx, steps, r.Table, *found)
	if len(results) == 1 {
		found, r.present = &results[0], &results[0]
	}
	r.adoptKey(found)
	return passage
}

// hidesKey reports whether Kafka may lack the key's values. A lookup would then confirm a hidden value.
func (r *row) hidesKey(ctx context.Context, route *derive.Route) bool {
	table, columns, _ := r.keyColumns()
	protected := planning.ProtectedColumns(r.Pipeline.Spec, r.Table)
	isHidden := func(c record.Column) bool {
		return !r.end.Captures(table, c.Name) ||
			slices.ContainsFunc(protected, func(w contracts.Watch) bool { return strings.EqualFold(w.Column, c.Name) })
	}
	return slices.ContainsFunc(columns, isHidden) || !route.KeepsKey(ctx, r.Table)
}

// adoptKey takes the key's values from a message that has all its columns.
func (r *row) adoptKey(m *api.NodeMessage) {
	codec, err := change.NewCodec(convert.Config{})
	if err != nil {
		return
	}
	decoded, err := codec.Decode(&kafka.Fetched{Topic: m.Topic, Key: m.Key, Value: m.Value})
	if err != nil || len(decoded.Changes) != 1 {
		return
	}
	key, fields := trace.Key{}, decoded.Changes[0].Row
	for name := range r.key {
		if fields.Get(name) == nil {
			return
		}
		key[name] = fields.KeyText([]string{name})
	}
	r.key = key
}

// condition selects the row, in SQL and for a source without SQL.
func (r *row) condition(columns []record.Column) (where string, keys contract.Keys, _ error) {
	var values, terms []string
	for i := range columns {
		value := r.key.Value(columns[i].Name)
		values = append(values, value)
		if r.end.DB == nil {
			continue
		}
		term, err := equals(&columns[i], value, r.end.DB.Postgres)
		if err != nil {
			return "", keys, err
		}
		terms = append(terms, term)
	}
	return strings.Join(terms, " AND "), contract.Keys{Columns: columns, Values: [][]string{values}}, nil
}

var number = regexp.MustCompile(`^-?[0-9]+(\.[0-9]+)?$`)

// equals compares a column with a user's text. Its literals do not depend on the session's settings.
func equals(c *record.Column, value string, isPostgres bool) (string, error) {
	kind := change.TypeOf(c)
	raw, err := hex.DecodeString(strings.TrimPrefix(value, "0x"))
	isNumber := kind == change.Integer || kind == change.Decimal
	switch {
	case kind == change.Bytes && err != nil:
		return "", fmt.Errorf("column %s needs its bytes in hex", c.Name)
	case isNumber && !number.MatchString(value): // MySQL would take a prefix of the text
		return "", fmt.Errorf("column %s needs a number", c.Name)
	case kind == change.Integer && strings.Contains(value, "."):
		return "", fmt.Errorf("column %s needs an integer", c.Name)
	case isPostgres && strings.Contains(value, "\x00"):
		return "", fmt.Errorf("column %s cannot have a NUL byte", c.Name)
	}
	if isPostgres {
		name := `"` + strings.ReplaceAll(c.Name, `"`, `""`) + `"`
		if kind == change.Bytes {
			return fmt.Sprintf("%s = decode('%x', 'hex')", name, raw), nil
		}
		return name + " = E'" + strings.NewReplacer(`\`, `\\`, "'", "''").Replace(value) + "'", nil
	}
	name := "`" + strings.ReplaceAll(c.Name, "`", "``") + "`"
	switch {
	case isNumber:
		return name + " = " + value, nil
	case kind == change.Bytes:
		return fmt.Sprintf("%s = X'%x'", name, raw), nil
	}
	return fmt.Sprintf("%s = _utf8mb4 X'%x'", name, value), nil
}
