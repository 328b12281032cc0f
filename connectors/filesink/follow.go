package filesink

import (
	"cmp"
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

var (
	_ connectors.TableFollower = (*task)(nil)
	_ connectors.TargetPlanner = (*task)(nil)
)

// FollowTable implements connectors.TableFollower. Files are a log, so the sink removes nothing. It writes the
// beginning of a reload as a truncation, which tells readers that the table's earlier rows no longer count.
func (t *task) FollowTable(
	ctx context.Context, e connectors.TableEvent, sample *record.Record,
) (*connectors.Finding, error) {
	c, isRow := sample.Value.(*record.ChangeEvent)
	f := tables.FollowingOf(t.tc.Config)
	switch {
	case !f.Truncate:
		return e.Unapplied("the sink has " + tables.TruncateEnabled + "=false"), nil
	case !isRow || !slices.Contains(t.added, addOp):
		return e.Unapplied("the sink's files have no column with the operation (" + AddFields + ")"), nil
	case e.Partitions > 1:
		return e.Unapplied("a truncation has no order among the rows of other partitions"), nil
	case e.Kind != connectors.TableReloadBegun:
		return nil, nil
	}
	truncation, row := *sample, slices.Repeat(record.Row{record.Null()}, len(c.Table.Columns))
	if at := slices.IndexFunc(c.Table.Columns, func(c record.Column) bool { return c.Name == f.Shard }); at >= 0 {
		row[at] = record.Text([]byte(e.Origin))
	}
	truncation.Value = &record.ChangeEvent{Table: c.Table, Op: record.OpTruncate, Before: row, Source: c.Source}
	if err := t.Put(ctx, []record.Record{truncation}); err != nil {
		if guilty := connectors.Blamed(err); len(guilty) > 0 {
			return nil, guilty[0].Err
		}
		return nil, err
	}
	for _, file := range t.parts[connectors.TopicPartition{Topic: sample.From(), Partition: sample.Partition}].files {
		file.over = file.over || file.last == sample.Offset && !t.appends // the event must be durable now
	}
	return nil, t.Flush(ctx)
}

// PlanTargets implements connectors.TargetPlanner. A target is the directory of a table.
func (*task) PlanTargets(
	ctx context.Context, config map[string]string, surveyed []connectors.SurveyedTable,
) ([]connectors.TargetPlan, error) {
	v, problems := spec.Parse(config)
	if len(problems) > 0 {
		return nil, configdef.AsError(problems)
	}
	s, err := settingsOf(v)
	if err != nil {
		return nil, err
	}
	plan := func(_ context.Context, p *connectors.TargetPlan, topic string, src *record.Table) (err error) {
		p.Name = path.Clean(strings.NewReplacer(
			"${topic}", escape(topic), "${partition}", "0", "${database}", escape(src.Database), "${table}", escape(src.Name),
		).Replace(v.String(Layout)))
		p.Name = cmp.Or(s.layout.routed(src, topic), p.Name)
		for i := range src.Columns {
			c := &src.Columns[i]
			p.Columns = append(p.Columns, connectors.ColumnPlan{
				Name: c.Name, SourceType: c.Type, TargetType: string(typeOf(c).Kind), Loss: follow.ZeroDateLoss(c, s.zeroNull),
			})
			if slices.ContainsFunc(s.extras, func(e column) bool { return e.Name == c.Name }) {
				err = errors.New("column " + c.Name + " has the name of a column that the sink adds: change " + AddPrefix)
			}
		}
		return err
	}
	return follow.PlanTargets(ctx, config, surveyed, plan)
}
