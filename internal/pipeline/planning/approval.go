package planning

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
	"github.com/millrace/millrace/internal/pipeline/revision"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// unapprovedEvery is the shortest time between two surveys for a pipeline's status.
const unapprovedEvery = 15 * time.Second

// columnsByTable has column names by schema.table.
type columnsByTable = map[string][]string

// PresentColumns surveys the tables that a spec selects, approved or not.
func (s *Planner) PresentColumns(ctx context.Context, spec api.PipelineSpec) (columnsByTable, error) {
	spec.Approved = nil
	d, err := definition.Define(spec)
	if err != nil {
		return nil, fault.New(fault.Invalid, "%v", err)
	}
	ctx, cancel := s.planContext(ctx)
	defer cancel()
	present := columnsByTable{}
	members := expansion.NewBlueprint(d).Expand(expansion.NewLayout(s.cluster.TopicPrefix(), ""))
	for _, m := range (&stored.Pipeline{Members: members}).With(api.RoleSource) {
		err := m.Call(func(plugin *connectors.Plugin, resolved definition.Settings) error {
			surveyor, ok := plugin.NewSource().(connectors.Surveyor)
			if !ok {
				return fmt.Errorf("the source cannot list its tables, which on_new: %s needs", definition.OnNewHold)
			}
			survey, err := surveyor.Survey(ctx, resolved)
			if err != nil {
				return err
			}
			for _, t := range survey.Tables {
				name := t.Table.Database + "." + t.Table.Name
				for _, c := range t.Table.Columns {
					present[name] = revision.AppendNew(present[name], c.Name)
				}
			}
			return nil
		})
		if err != nil {
			return nil, fault.New(fault.Invalid, "%s: cannot list the tables: %v", m.Part, err)
		}
	}
	return present, nil
}

// unapproved returns a finding for each table of which the pipeline holds back all or some columns.
func unapproved(spec api.PipelineSpec, present columnsByTable) (findings []connectors.Finding) {
	for _, table := range slices.Sorted(maps.Keys(present)) {
		approved, known := spec.Approved[table]
		added := slices.DeleteFunc(slices.Clone(present[table]), func(c string) bool { return slices.Contains(approved, c) })
		if len(added) == 0 {
			continue
		}
		message := fmt.Sprintf("The new table %s is held back.", table)
		if known {
			message = fmt.Sprintf("These new columns of table %s are held back: %s.", table, definition.Enumerate(added))
		}
		findings = append(findings, connectors.Finding{
			Code: connectors.CodeUnapproved, Table: table, Message: message,
			Fix: "Check the steps, then run " + shell.Command("millrace pipeline table approve", spec.Name, table),
		})
	}
	return findings
}

// surveys has the latest columns of the pipelines that hold back new ones.
type surveys struct {
	mu     sync.Mutex // guards: latest and its entries
	latest map[string]*survey
}

type survey struct {
	columns columnsByTable
	// due is when the next survey may begin. It is far ahead while one runs.
	due time.Time
}

// HeldBack returns the last survey's findings about unapproved tables and columns. It starts the
// next survey in the background, because a status must not wait for a database.
func (s *Planner) HeldBack(p *stored.Pipeline) []connectors.Finding {
	s.surveys.mu.Lock()
	defer s.surveys.mu.Unlock()
	maps.DeleteFunc(s.surveys.latest, func(_ string, old *survey) bool { return time.Since(old.due) > 24*time.Hour })
	if p.Spec.Approved == nil {
		return nil
	}
	last := cmp.Or(s.surveys.latest[p.ID], &survey{})
	if s.surveys.latest[p.ID] = last; time.Now().After(last.due) {
		last.due = time.Now().Add(2 * PlanTime)
		go func() { // PlanTime ends it
			columns, err := s.PresentColumns(context.Background(), p.Spec)
			s.surveys.mu.Lock()
			defer s.surveys.mu.Unlock()
			if last.due = time.Now().Add(unapprovedEvery); err == nil { // the source's task reports its errors
				last.columns = columns
			}
		}()
	}
	return unapproved(p.Spec, last.columns)
}

// checkHeldBack names the tables and columns that wait for an approval.
func (s *Planner) checkHeldBack(ctx context.Context, p *planRun) {
	if p.Spec.Approved != nil {
		present, _ := s.PresentColumns(ctx, p.Spec) // the survey has reported any error
		p.add(api.SeverityWarning, "on_new", unapproved(p.Spec, present)...)
	}
}
