package pipe

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// ColumnNamer is a Function whose text may show the columns that it uses, under any condition.
type ColumnNamer interface {
	// NamedColumns returns those columns for a table's topic. ok is false if the text is not available.
	NamedColumns(topic string) (columns []string, ok bool)
}

// RenameAcceptor is a Function whose user can confirm that a rename hides nothing from it.
type RenameAcceptor interface {
	// AcceptsRename gets the new name, as TABLE or TABLE.COLUMN.
	AcceptsRename(name string) bool
}

// applyChecked is ApplyToRows, but fails at a rename that hides a table or a column from the function. The task then
// commits neither that event nor later rows, so it finds the event again after a restart.
func (c *crew) applyChecked(ctx context.Context, f Function, in []kafka.Fetched) ([]Outcome, error) {
	in, err := c.checkRenames(ctx, f, in)
	if err != nil {
		return nil, err
	}
	out, err := ApplyToRows(ctx, f, in)
	c.locateFailures(in, out)
	return out, err
}

// checkRenames returns the messages with the function's version of the probes, for the next step.
func (c *crew) checkRenames(ctx context.Context, f Function, in []kafka.Fetched) ([]kafka.Fetched, error) {
	if c.opts.State != nil && c.opts.State.Operator != nil { // joins and sums run no function
		return in, nil
	}
	out := in
	for i := range in {
		if !tableevent.Is(&in[i]) || tableevent.IsCommit(&in[i]) {
			continue
		}
		e, err := tableevent.Decode(&in[i])
		if err != nil || e.Rename == nil { // the sink reports a damaged event
			continue
		}
		if err := c.checkRename(ctx, f, tableevent.Unwrap(in[i]), e); err != nil {
			return nil, err
		}
		headers, err := e.Encode()
		if err != nil {
			return nil, err
		}
		out = slices.Clone(out) // a retry needs the input
		out[i].Headers = slices.Concat(headers, tableevent.Without(in[i].Headers, tableevent.Header))
	}
	return out, nil
}

func (c *crew) checkRename(ctx context.Context, f Function, m kafka.Fetched, e *tableevent.Event) error {
	r := e.Rename
	if r.Before.Topic == r.After.Topic {
		r.Before.Topic = m.Topic
	}
	r.After.Topic = m.Topic
	before, err := c.runProbe(ctx, f, m, r.Before)
	if err != nil {
		return err
	}
	after, err := c.runProbe(ctx, f, m, r.After)
	if err != nil {
		return err
	}
	if cause := leakOf(f, e, before, after); cause != "" {
		fix := "change the step's mapping or tables, or the target's when, to cover the new name too"
		if !before.hasText {
			fix = "change the step's function or tables to cover the new name too, and deploy it with --accept-rename"
		} else if r.Former.Guessed { // older records lack the field, and a mask needs its column
			fix += ", and declare both fields under the source's columns"
		}
		if r.Former.Guessed {
			fix = "if a file has the wrong header, correct it; otherwise " + fix
		}
		return fmt.Errorf("table %s %s: %s", e.Name, cause, fix)
	}
	if names := unproven(f, e, before, after); !before.hasText && len(names) > 0 {
		return fmt.Errorf("the source has renamed a table or column to %s, and a mask in the function may miss it: "+
			"check the function, then add %[1]s to function.renames.accepted (function deploy --accept-rename)",
			strings.Join(names, ","))
	}
	if len(before.made) > 0 && len(after.made) > 0 {
		r.Before, r.After = before.next, after.next
	}
	return nil
}

// unproven returns the new names that the function does not visibly mask as before, unless its user accepts them. A
// probe cannot show a mask that applies only to some values or rows.
func unproven(f Function, e *tableevent.Event, before, after *probeResult) (names []string) {
	// Both probes have the same values, so a new value in the result may come from a column that was masked before.
	reveals := slices.ContainsFunc(after.made, func(now *change.Field) bool {
		same := func(was *change.Field) bool { return bytes.Equal(was.Value, now.Value) }
		return now.Type != change.Null && !slices.ContainsFunc(before.made, same)
	})
	former := &e.Rename.Former
	table := strings.TrimPrefix(e.Name, former.Schema+".")
	if table != former.Name {
		names = append(names, table)
	}
	for _, column := range slices.Sorted(maps.Keys(former.Columns)) {
		if len(after.made) == 0 || reveals || after.copies(column) > 0 {
			names = append(names, table+"."+column)
		}
	}
	if user, ok := f.(RenameAcceptor); ok {
		names = slices.DeleteFunc(names, user.AcceptsRename)
	}
	return names
}

// probeResult is what a function does with a probe.
type probeResult struct {
	ran, kept bool
	// given and made are the fields of the probe and of all results.
	given, made change.Row
	next        tableevent.Probe
	// named and hasText are the results of ColumnNamer.
	named   []string
	hasText bool
}

func (c *crew) runProbe(ctx context.Context, f Function, m kafka.Fetched, p tableevent.Probe) (*probeResult, error) {
	var r probeResult
	if namer, ok := f.(ColumnNamer); ok {
		r.named, r.hasText = namer.NamedColumns(p.Topic)
	}
	if s, ok := f.(sampler); !ok || !s.TakesSamples() || p.Value == nil {
		return &r, nil
	}
	codec, err := change.NewCodec(c.Converters)
	if err != nil {
		return nil, err
	}
	m = p.Row(m)
	m.Topic, m.Headers = p.Topic, append(m.Headers, kafka.Header{Key: tableevent.SampleMark, Value: []byte("true")})
	if r.given, err = fieldsOf(codec, &m); err != nil {
		return nil, err
	}
	out, err := f.Apply(ctx, []kafka.Fetched{m})
	if err != nil {
		return nil, err
	}
	if again(&out[0]) {
		return nil, out[0].Err()
	}
	r.ran, r.kept = true, out[0].Action == Keep
	for _, x := range Made(&m, &out[0]) {
		topic := cmp.Or(x.Topic, p.Topic)
		fields, err := fieldsOf(codec, &kafka.Fetched{Topic: topic, Key: x.Key, Value: x.Value})
		if err != nil {
			return nil, err
		}
		if r.made = append(r.made, fields...); x.Value != nil && (r.next.Value == nil || x.Topic == "") {
			r.next = p
			r.next.Topic, r.next.Key, r.next.Value = topic, bytes.Clone(x.Key), bytes.Clone(x.Value)
		}
	}
	return &r, nil
}

// fieldsOf returns no fields for a message that is not a row.
func fieldsOf(codec *change.Codec, m *kafka.Fetched) (fields change.Row, _ error) {
	decoded, err := codec.Decode(m)
	if connectors.IsRetriable(err) {
		return nil, err
	}
	for i := range decoded.Changes {
		for _, f := range decoded.Changes[i].Row {
			fields = append(fields, &change.Field{Name: f.Name, Type: f.Type, Value: bytes.Clone(f.Value)})
		}
	}
	return fields, nil
}

// copies counts the unchanged copies of a column's value. Each text of a probe is unique, so it counts under any name.
func (r *probeResult) copies(column string) (n int) {
	given := r.given.Get(column)
	for _, f := range r.made {
		if given != nil && bytes.Equal(f.Value, given.Value) && (f.Name == column || f.Type == change.Text) {
			n++
		}
	}
	return n
}

// leakOf describes what escapes the function after a rename, or returns "". It completes the sentence "table t …".
func leakOf(f Function, e *tableevent.Event, before, after *probeResult) string {
	escapes := func(old, name string) bool {
		return slices.Contains(before.named, old) && !slices.Contains(after.named, name) ||
			before.given.Get(old) != nil && after.copies(name) > before.copies(old)
	}
	former := &e.Rename.Former
	if old := former.Schema + "." + former.Name; old != e.Name {
		if before.ran && !before.kept && after.kept ||
			escapes(former.Name, strings.TrimPrefix(e.Name, former.Schema+".")) ||
			slices.ContainsFunc(after.given, func(f *change.Field) bool { return escapes(f.Name, f.Name) }) {
			return "was renamed from " + old + ", so its rows would bypass a step"
		}
	}
	for _, name := range slices.Sorted(maps.Keys(former.Columns)) {
		wayOut := ""
		if user, ok := f.(RenameAcceptor); ok && former.Guessed {
			column := former.Name + "." + name
			if user.AcceptsRename(column) {
				continue
			}
			wayOut = " (if the field is unrelated, add " + column + " to function.renames.accepted in the step's config)"
			if !before.hasText {
				wayOut = " (if the field is unrelated, deploy with --accept-rename " + column + ")"
			}
		}
		if olds := former.Columns[name]; slices.ContainsFunc(olds, func(old string) bool { return escapes(old, name) }) {
			return fmt.Sprintf("has column %s in place of %s, which a step uses, so values could "+
				"pass unmasked or miss a condition%s", name, strings.Join(olds, " or "), wayOut)
		}
	}
	return ""
}
