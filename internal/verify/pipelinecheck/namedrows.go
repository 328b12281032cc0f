package pipelinecheck

import (
	"context"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/derive"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// namedRows has the differences of one table of a copy, for a request to its sink.
type namedRows struct {
	report *verify.Report
	// name is schema.table, and topic that of its records. key has only the columns of its key.
	name, topic string
	key         *record.Table
	// shard is the column that has the topic, or "".
	shard string
}

// nameRows reports false if a comparison has found no rows in the copy that a key names.
func nameRows(p *pairing.Pair, c derive.Comparison) (rows namedRows, ok bool) {
	shape := p.Table.Table
	if c.Shape != nil {
		shape = c.Shape
	}
	key := &record.Table{Database: shape.Database, Catalog: p.Table.Table.Catalog, Name: shape.Name}
	for i, at := range shape.Key {
		key.Columns, key.Key = append(key.Columns, shape.Columns[at]), append(key.Key, i)
	}
	rows = namedRows{report: c.Report, name: nameOf(p.Table), topic: p.Table.Topic, key: key, shard: p.To.Copies.Shard}
	isOwn := func(c record.Column) bool { return !p.Added(c.Name) }
	isRenumbered := func(c record.Column) bool { return p.Added(c.Name) && c.Name != rows.shard }
	hasKey := slices.ContainsFunc(key.Columns, isOwn) && !slices.ContainsFunc(key.Columns, isRenumbered)
	return rows, hasKey && c.Report.Extra+c.Report.Changed > 0
}

// requests returns the extra rows in parts, and the changed ones too if withChanged is set.
func (n namedRows) requests(withChanged bool) (parts []*guard.Rows, _ error) {
	for keys := range slices.Chunk(n.report.CopyKeys(withChanged), connectors.RepairKeysMax) {
		part := &guard.Rows{Topic: n.topic, Table: n.key}
		for _, texts := range keys {
			row, err := n.parseKey(texts)
			if err != nil {
				return nil, err
			}
			part.Add(row)
		}
		parts = append(parts, part)
	}
	return parts, nil
}

func (n namedRows) parseKey(texts map[string]string) (key record.Row, _ error) {
	for i := range n.key.Columns {
		c := &n.key.Columns[i]
		text, isCompared := texts[c.Name]
		if c.Name == n.shard {
			text, isCompared = n.topic, true
		}
		value, fits := change.ParseDatum(c, []byte(text))
		if !isCompared || !fits {
			return nil, fmt.Errorf("a row of table %s has a value in its key column %s that the source's type lacks",
				n.name, c.Name)
		}
		key = append(key, value)
	}
	return key, nil
}

// createdExtra returns the tables with extra rows that a function makes of a result's table. No record
// of the source leads to such a row, so a reload would leave it.
func (r result) createdExtra() []namedRows {
	if len(r.pair.To.Copies.Current) > 0 { // the shape keeps past rows
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.named), func(n namedRows) bool {
		return n.name == r.Table || n.report.Extra == 0
	})
}

// keepRows has the sink note the extra and changed rows of a result as kept.
func (s *session) keepRows(ctx context.Context, r result) error {
	keep := func(rows *guard.Rows) guard.Request { return guard.Request{Keep: rows} }
	return s.askAbout(ctx, r.Sink, r.named, true, keep)
}

// removeRows has the sink save and delete the rows of createdExtra.
func (s *session) removeRows(ctx context.Context, r result, mark guard.Mark) error {
	return s.askAbout(ctx, r.Sink, r.createdExtra(), false, func(rows *guard.Rows) guard.Request {
		return guard.Request{Remove: rows, Mark: mark.String()}
	})
}

func (s *session) askAbout(
	ctx context.Context, sink string, tables []namedRows, withChanged bool, request func(*guard.Rows) guard.Request,
) error {
	for _, n := range tables {
		parts, err := n.requests(withChanged)
		for i := 0; i < len(parts) && err == nil; i++ {
			err = s.cluster.AskSink(ctx, sink, request(parts[i]))
		}
		if err != nil {
			return err
		}
	}
	return nil
}
