package mongosink

import (
	"context"
	"log/slog"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/verify/contract"
)

var _ interface {
	connectors.TargetPlanner
	connectors.TableScanner
	contract.CopyNamer
	contract.CopyDescriber
} = (*task)(nil)

// numberLimits are those of a Decimal128, in a field of its own and within JSON.
var numberLimits = connectors.Limits{SignificantDigits: 34}

// DescribeCopies implements contract.CopyDescriber.
func (*task) DescribeCopies(config map[string]string) contract.CopyLayout {
	layout := contract.SharedLayout(config)
	layout.Limits = numberLimits
	return layout
}

// withMirror calls read with an open mirror.
func withMirror(ctx context.Context, config map[string]string, read func(*mirror) error) error {
	if !mirrors(config) {
		return configdef.Errorf("only a mongodb-sink with %s=evolve knows the columns of its collections",
			configdef.Ref(tables.Evolution))
	}
	m := &mirror{}
	defer m.Close() //nolint:contextcheck // it must also disconnect after ctx has ended
	if err := m.Open(ctx, connectors.TaskContext{Config: config, Logger: slog.New(slog.DiscardHandler)}); err != nil {
		return err
	}
	return read(m)
}

// PlanTargets implements connectors.TargetPlanner.
func (*task) PlanTargets(
	ctx context.Context, config map[string]string, surveyed []connectors.SurveyedTable,
) (plans []connectors.TargetPlan, err error) {
	documents := map[string]bool{}
	for _, s := range surveyed {
		documents[s.Topic] = hasDocuments(s.Table, s.Definition)
	}
	err = withMirror(ctx, config, func(m *mirror) (err error) {
		plans, err = follow.PlanTargets(ctx, config, surveyed,
			func(ctx context.Context, p *connectors.TargetPlan, topic string, src *record.Table) error {
				p.Name, p.Columns = m.names.Name(src, topic), planColumns(src, documents[topic])
				return m.planCollection(ctx, p, src)
			})
		follow.PlanOwners(ctx, m, config, plans)
		if len(plans) > 0 && isForApplication(config) {
			plans[0].Findings = append(plans[0].Findings, m.designer.warn(surveyed)...)
		}
		return err
	})
	return plans, err
}

// NameCopies implements contract.CopyNamer.
func (*task) NameCopies(
	ctx context.Context, config map[string]string, surveyed []connectors.SurveyedTable,
) (plans []connectors.TargetPlan, err error) {
	err = withMirror(ctx, config, func(m *mirror) (err error) {
		plans, err = follow.PlanTargets(ctx, config, surveyed,
			func(_ context.Context, p *connectors.TargetPlan, topic string, src *record.Table) error {
				p.Name = m.names.Name(src, topic)
				return nil
			})
		return err
	})
	return plans, err
}

func (m *mirror) extended() bool { return m.v.String(keyJSONMode) == "extended" }

func (m *mirror) planCollection(ctx context.Context, p *connectors.TargetPlan, src *record.Table) error {
	info, err := m.catalog.describe(ctx, p.Name)
	if p.Exists = info.exists; p.Exists {
		p.Foreign, err = m.IsForeign(ctx, p.Name)
	}
	if err == nil && !src.HasKey() {
		return follow.ErrNoKey
	}
	if err == nil && !m.designer.enabled {
		return info.checkKey(p.Name, src)
	}
	return err
}

func planColumns(src *record.Table, documents bool) (list []connectors.ColumnPlan) {
	for i := range src.Columns {
		from := &src.Columns[i]
		c := connectors.ColumnPlan{Name: from.Name, SourceType: from.Type, TargetType: string(kindOf(from))}
		switch {
		case documents && from.Name == idColumn:
			c.TargetType = "as at the source"
		case documents && from.Name == docColumn:
			c.TargetType = "the document"
		case kindOf(from) == kindDecimal || kindOf(from) == kindJSON:
			c.Limits = numberLimits
		}
		list = append(list, c)
	}
	return list
}

// ScanTable implements connectors.TableScanner. Each column has the source's text, because a field
// can hold values of several types, such as a zero date among dates.
func (t *task) ScanTable(ctx context.Context, config map[string]string, name string,
	columns func([]connectors.ScannedColumn) error, row func(values [][]byte) error,
) error {
	return t.ScanKeys(ctx, config, name, contract.Keys{}, columns, row)
}

// ScanKeys implements contract.KeyScanner. Without keys, it reads all documents.
func (*task) ScanKeys(ctx context.Context, config map[string]string, name string, keys contract.Keys,
	columns func([]connectors.ScannedColumn) error, row func(values [][]byte) error,
) error {
	return withMirror(ctx, config, func(m *mirror) error {
		l, _, err := m.catalog.readLayout(ctx, name)
		if err != nil {
			return err
		}
		if l == nil {
			return columns(nil)
		}
		list := make([]connectors.ScannedColumn, len(l.Columns))
		for i, c := range l.Columns {
			list[i] = connectors.ScannedColumn{Name: c.Name, Type: "string"}
		}
		if err := columns(list); err != nil {
			return err
		}
		return m.scanRows(ctx, l, keys, row)
	})
}

func (m *mirror) scanRows(ctx context.Context, l *layout, keys contract.Keys, row func(values [][]byte) error) error {
	filter, err := l.filterOfKeys(keys)
	if err != nil {
		return err
	}
	cursor, err := m.db.Collection(l.Name).Find(ctx, filter)
	if err != nil {
		return explain(err)
	}
	defer cursor.Close(ctx)
	values, id, doc := make([][]byte, len(l.Columns)), l.find(idColumn), l.find(docColumn)
	twins := twinKeys{layout: l, coll: m.db.Collection(l.Name)}
	for cursor.Next(ctx) {
		for i, c := range l.Columns {
			values[i] = printValue(c.Kind, cursor.Current.Lookup(fieldOf(c.Name)))
		}
		if l.Documents && id >= 0 && doc >= 0 {
			if values[id], values[doc], err = l.printDocument(cursor.Current, m.extended()); err != nil {
				return err
			}
			values[id], err = twins.keyOf(ctx, cursor.Current, values[id])
			if err != nil {
				return err
			}
		}
		if err := row(values); err != nil {
			return err
		}
	}
	return explain(cursor.Err())
}
