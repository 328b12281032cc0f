package planning

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/misfit"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// misfitTime bounds the search in all sources together.
const misfitTime = 10 * time.Second

// misfitSearch looks in the sources for the values that the planned copies cannot hold.
type misfitSearch struct {
	// columns has the columns with limits, by the index of their table.
	columns map[int][]limitedColumn
}

// limitedColumn is a source's column that a load writes to a column with limits.
type limitedColumn struct {
	verify.Probe
	target definition.Target
	// planned receives the loss.
	planned *api.PlannedColumn
	inKey   bool
}

// add notes the columns of a copy that will be loaded. planned has an entry for each of the plan's
// columns. origins are those of arrival.
func (s *misfitSearch) add(table int, src *record.Table, t definition.Target, plan connectors.TargetPlan,
	planned []api.PlannedColumn, origins map[string]string,
) {
	for i, column := range plan.Columns {
		// A column that a step makes or converts has no values that the source could find.
		name := column.Name
		if origins != nil {
			name = origins[name]
		}
		at := slices.IndexFunc(src.Columns, func(c record.Column) bool {
			return c.Name == name && c.Type == column.SourceType
		})
		if at < 0 || column.Limits == (connectors.Limits{}) {
			continue
		}
		if s.columns == nil {
			s.columns = map[int][]limitedColumn{}
		}
		s.columns[table] = append(s.columns[table], limitedColumn{
			Column: &src.Columns[at], Limits: column.Limits, target: t, planned: &planned[i],
			inKey: slices.Contains(src.Key, at),
		})
	}
}

// run reports the values that it finds in time. The sinks still check each row.
func (s *misfitSearch) run(ctx context.Context, p *planRun) {
	ctx, cancel := context.WithTimeout(ctx, misfitTime)
	defer cancel()
	for _, source := range p.Next.With(api.RoleSource) {
		tables := s.tablesToSearch(p, source)
		if len(tables) == 0 {
			continue
		}
		var unsearched []string
		_ = withEnd(ctx, source, func(end *pairing.End) error { // the tables that remain show a failure
			tables = slices.DeleteFunc(tables, func(table int) bool { return s.search(ctx, p, end, table) == nil })
			return nil
		})
		for _, table := range tables {
			unsearched = append(unsearched, p.out.Tables[table].Table)
		}
		if len(unsearched) > 0 {
			p.note(source.Part, "The plan has not finished its search for values that a target cannot hold in "+
				definition.Enumerate(unsearched)+".")
		}
	}
}

// tablesToSearch returns a source's tables that can have such values, the smallest first.
func (s *misfitSearch) tablesToSearch(p *planRun, source stored.Member) (tables []int) {
	for table, t := range p.out.Tables {
		declared := p.surveyed[table].Definition
		if t.Source != source.Part || declared == nil || declared.Dialect == "" || len(s.columns[table]) == 0 {
			continue
		}
		s.columns[table] = slices.DeleteFunc(s.columns[table], func(c limitedColumn) bool {
			return !c.NeedsSearch(record.Dialect(declared.Dialect))
		})
		if len(s.columns[table]) > 0 {
			tables = append(tables, table)
		}
	}
	slices.SortStableFunc(tables, func(a, b int) int { return cmp.Compare(p.out.Tables[a].Bytes, p.out.Tables[b].Bytes) })
	return tables
}

func (s *misfitSearch) search(ctx context.Context, p *planRun, source *pairing.End, table int) error {
	columns := s.columns[table]
	probes := make([]verify.Probe, len(columns))
	for i, c := range columns {
		probes[i] = c.Probe
	}
	found, err := verify.FindMisfits(ctx, source.PlaceOf(p.surveyed[table].Table), probes)
	for _, m := range found {
		columns[m.Probe].report(p, p.out.Tables[table].Table, m.Cause)
	}
	return err
}

// report names a loss if the target replaces such values, and otherwise warns that their rows will wait.
func (c limitedColumn) report(p *planRun, table string, cause misfit.Cause) {
	fix := "Correct the values at the source or in a step, or give the column another type"
	switch {
	case cause == misfit.ZeroDate: // it stands for no date, as its replacement does
		return
	case c.inKey:
		fix += "."
	case c.target.ReplacesValues():
		c.planned.Loss = strings.TrimPrefix(c.planned.Loss+fmt.Sprintf("; the target replaces %v", cause), "; ")
		return
	default:
		fix += ". To store the nearest value or NULL instead, set on_misfit: replace for the target."
	}
	p.add(api.SeverityWarning, c.target.Name, connectors.Finding{
		Code: connectors.CodeValueMisfit, Table: table, Fix: fix,
		Message: fmt.Sprintf("Column %s of table %s has %v, which the copy's type %s cannot hold. The table will wait "+
			"at that row.", c.Column.Name, table, cause, c.planned.TargetType),
	})
}
