package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
)

// With on_new: hold, the sources read only the approved tables and columns. So a new column cannot pass
// a mask that does not know it. The pipeline approves all that exists when it gets the setting.

const (
	onNewHold = "hold"
	// unapprovedEvery is the shortest time between two surveys for a pipeline's status.
	unapprovedEvery = 15 * time.Second
)

// columnsByTable has column names by schema.table.
type columnsByTable = map[string][]string

func checkApproved(spec api.PipelineSpec) error {
	if spec.Approved != nil && spec.OnNew != onNewHold {
		return invalid("approved", "the list needs on_new: hold")
	}
	for _, table := range slices.Sorted(maps.Keys(spec.Approved)) {
		path := "approved." + table
		if err := cmp.Or(checkPaused(path, table), each(path, spec.Approved[table], checkText)); err != nil {
			return err
		}
	}
	return checkChoice("on_new", spec.OnNew, "copy", onNewHold)
}

// sourceFilters returns the regular expressions for the tables and columns that the sources read.
// Each is empty for all.
func (d *definition) sourceFilters() (tables, columns string) {
	if d.spec.Approved == nil {
		return anyOf(d.spec.Tables...), ""
	}
	selected := selection(d.spec)
	patterns, expressions := []string{ownTables}, []string{quote(ownTables)} // an empty list would mean all
	for _, table := range slices.Sorted(maps.Keys(d.spec.Approved)) {
		if !selected(table) {
			continue
		}
		names := slices.Clone(d.spec.Approved[table])
		for i, name := range names {
			names[i] = quote(name)
		}
		patterns = append(patterns, literal(table))
		expressions = append(expressions, quote(table)+`\.(?:`+strings.Join(names, "|")+")")
	}
	return anyOf(patterns...), "(?-i:" + strings.Join(expressions, "|") + ")"
}

// newlyApproved returns the patterns of the copied tables whose columns a change adds or removes.
func newlyApproved(before, after api.PipelineSpec) (patterns []string) {
	if before.Approved != nil && after.Approved == nil {
		return allTables
	}
	for table, old := range before.Approved {
		now, stays := after.Approved[table]
		if stays && !slices.Equal(slices.Sorted(slices.Values(old)), slices.Sorted(slices.Values(now))) {
			patterns = append(patterns, literal(table))
		}
	}
	slices.Sort(patterns)
	return patterns
}

// presentColumns surveys the tables that a spec selects, approved or not.
func (s *Service) presentColumns(ctx context.Context, spec api.PipelineSpec) (columnsByTable, error) {
	spec.Approved = nil
	d, err := define(spec)
	if err != nil {
		return nil, fault.New(fault.Invalid, "%v", err)
	}
	ctx, cancel := s.planContext(ctx)
	defer cancel()
	present := columnsByTable{}
	for _, m := range (&Pipeline{Members: d.expand(newLayout(s.cluster.TopicPrefix(), ""))}).With(api.RoleSource) {
		err := m.call(func(plugin *connectors.Plugin, resolved settings) error {
			surveyor, ok := plugin.NewSource().(connectors.Surveyor)
			if !ok {
				return fmt.Errorf("the source cannot list its tables, which on_new: %s needs", onNewHold)
			}
			survey, err := surveyor.Survey(ctx, resolved)
			if err != nil {
				return err
			}
			for _, t := range survey.Tables {
				name := t.Table.Database + "." + t.Table.Name
				for _, c := range t.Table.Columns {
					present[name] = appendNew(present[name], c.Name)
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

func appendNew(list []string, name string) []string {
	if slices.Contains(list, name) {
		return list
	}
	return append(list, name)
}

// approveFirst gives a change that turns on_new: hold on all that the sources have now.
func (s *Service) approveFirst(ctx context.Context, c *change) (_ *change, err error) {
	spec := c.spec
	if spec.OnNew != onNewHold || spec.Approved != nil {
		return c, nil
	}
	if spec.Approved, err = s.presentColumns(ctx, spec); err != nil {
		return nil, err
	}
	if len(spec.Approved) == 0 {
		return nil, fault.New(fault.Invalid, "on_new: %s needs a source that has a table already", onNewHold)
	}
	approved, err := s.prepare(ctx, spec)
	if err == nil {
		approved.inheritInstalled(c.next)
		approved.shapes = c.shapes
	}
	return approved, err
}

// approveTable approves a table with its present columns, and returns its full name.
func (s *Service) approveTable(ctx context.Context, spec api.PipelineSpec, name string) (table string, err error) {
	if spec.Approved == nil {
		return "", fault.New(fault.Conflict, "Pipeline %s holds nothing back; that needs on_new: hold", spec.Name)
	}
	present, err := s.presentColumns(ctx, spec)
	if err == nil {
		table, err = resolveTable(name, slices.Collect(maps.Keys(present)))
	}
	if err != nil {
		return "", err
	}
	spec.Approved = maps.Clone(spec.Approved)
	spec.Approved[table] = present[table]
	return table, s.changeInPlace(ctx, spec, true)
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
			message = fmt.Sprintf("These new columns of table %s are held back: %s.", table, enumerate(added))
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

// heldBack returns the last survey's findings about unapproved tables and columns. It starts the
// next survey in the background, because a status must not wait for a database.
func (s *Service) heldBack(p *Pipeline) []connectors.Finding {
	s.surveys.mu.Lock()
	defer s.surveys.mu.Unlock()
	maps.DeleteFunc(s.surveys.latest, func(_ string, old *survey) bool { return time.Since(old.due) > 24*time.Hour })
	if p.Spec.Approved == nil {
		return nil
	}
	last := cmp.Or(s.surveys.latest[p.ID], &survey{})
	if s.surveys.latest[p.ID] = last; time.Now().After(last.due) {
		last.due = time.Now().Add(2 * planTime)
		go func() { // planTime ends it
			columns, err := s.presentColumns(context.Background(), p.Spec)
			s.surveys.mu.Lock()
			defer s.surveys.mu.Unlock()
			if last.due = time.Now().Add(unapprovedEvery); err == nil { // the source's task reports its errors
				last.columns = columns
			}
		}()
	}
	return unapproved(p.Spec, last.columns)
}
