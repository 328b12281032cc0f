package pipelinecheck

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/tabular"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/verify/derive"
	"github.com/millrace/millrace/internal/verify/remote"
)

// The limits of a preview.
const (
	previewRows, previewRowsMax = 3, 1000
	previewTablesMax            = 20
	previewTime                 = time.Minute
	previewPatience             = time.Second
)

// previewed is a table on its way to the targets that have the same steps for it.
type previewed struct {
	api.PreviewedTable
	route *derive.Route
	// until is the index of the first step that does not run. reached says that the request names it.
	until   int
	reached bool
	labels  []string
}

// Preview runs the first rows of a pipeline's tables through its steps. It reads only the sources.
func (s *Service) Preview(ctx context.Context, in api.PreviewRequest) (out *api.PipelinePreview, err error) {
	if in.Rows = cmp.Or(in.Rows, previewRows); in.Rows < 1 || in.Rows > previewRowsMax {
		return nil, fault.New(fault.Invalid, "The number of rows must be from 1 to %d", previewRowsMax)
	}
	p, err := s.cluster.Draft(ctx, in.Pipeline, in.Spec)
	if err != nil {
		return nil, err
	}
	if err := s.refuseExposingPreview(ctx, p); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, previewTime)
	defer cancel()
	request := s.request(p, openRequest{IsPreview: true})
	request.Key, request.Patience = "preview of "+request.Key, previewPatience
	var job *remote.Job
	if job, err = s.cluster.Workers.Open(ctx, request); err == nil { // no second attempt: a step may have side effects
		defer job.Close()
		out, err = orderPreview.Call(ctx, job.Link, in)
	}
	if ctx.Err() != nil {
		return nil, fault.New(fault.Unavailable, "The preview has not ended within %v: name a table", previewTime)
	} else if errors.Is(err, remote.ErrLost) {
		return nil, fault.New(fault.Unavailable, "The preview has lost its worker; repeat the request")
	} else if errors.Is(err, remote.ErrNoWorker) {
		return nil, err
	} else if err != nil {
		return nil, fault.New(fault.Invalid, "%v", err)
	}
	return out, nil
}

// openSources returns the session of a preview.
func (c *Cluster) openSources(ctx context.Context, p *stored.Pipeline) *session {
	s := &session{pipeline: p, ends: map[string]*end{}, engine: c.Steps}
	s.engine.Preview, s.engine.Protects = true, len(p.Spec.Protect) > 0
	for _, m := range p.With(api.RoleSource) {
		e := &end{Member: m}
		s.ends[m.Name], e.err = e, e.connect(ctx)
	}
	return s
}

func (s *session) preview(ctx context.Context, in api.PreviewRequest) (*api.PipelinePreview, error) {
	list, err := s.listPreviewed(ctx, in)
	if err != nil {
		return nil, err
	}
	list = preferring(list, func(t *previewed) bool { return t.reached })
	if in.Table == "" {
		list = preferring(list, func(t *previewed) bool { return len(t.labels) > 0 })
	}
	out := &api.PipelinePreview{}
	if len(list) > previewTablesMax {
		out.Remarks = []string{fmt.Sprintf("The preview has %d of %d tables. Name a table to see another one.",
			previewTablesMax, len(list))}
		list = list[:previewTablesMax]
	}
	for _, t := range list {
		shown, remarks, err := t.route.Preview(ctx, t.Table, t.until, in.Rows)
		if err != nil {
			return nil, fmt.Errorf("cannot preview table %s: %w", t.Table, err)
		}
		shown.Source, shown.Targets, shown.Columns = t.Source, t.Targets, t.Columns
		if in.Until == "" {
			shown.Messages = nil
		}
		hideProtected(&shown, planning.ProtectedColumns(s.pipeline.Spec, t.Table))
		out.Tables, out.Remarks = append(out.Tables, shown), append(out.Remarks, remarks...)
	}
	slices.Sort(out.Remarks)
	out.Remarks = slices.Compact(out.Remarks)
	return out, nil
}

// preferring returns the tables that meet a condition, or all tables if none does.
func preferring(list []*previewed, test func(*previewed) bool) []*previewed {
	if !slices.ContainsFunc(list, test) {
		return list
	}
	return slices.DeleteFunc(list, func(t *previewed) bool { return !test(t) })
}

// listPreviewed returns the tables that a request selects.
func (s *session) listPreviewed(ctx context.Context, in api.PreviewRequest) (list []*previewed, err error) {
	targets := slices.DeleteFunc(s.pipeline.With(api.RoleTarget), func(m stored.Member) bool {
		return in.Target != "" && m.Part != in.Target
	})
	if len(targets) == 0 {
		return nil, fmt.Errorf("the pipeline has no target %s", in.Target)
	}
	for _, from := range s.pipeline.With(api.RoleSource) {
		source := s.ends[from.Name]
		tables, err := source.survey(ctx)
		if err != nil {
			return nil, fmt.Errorf("cannot read the source %q: %w", from.Part, err)
		}
		for _, to := range targets {
			route := s.engine.Route(source.End, tables, s.pipeline.Route(from.Part, to.Part))
			for _, t := range route.Tables() {
				name := nameOf(t)
				if s.pipeline.Gets(to, name) && (in.Table == "" || in.Table == name || in.Table == t.Table.Name) {
					next := &previewed{Source: from.Part, Table: name, route: route}
					next.until, next.reached = route.Until(name, in.Until)
					next.labels = route.Labels(name, next.until)
					next.Columns = recordColumns(from, tables, name)
					list = addPreviewed(list, next, to.Part)
				}
			}
		}
	}
	if len(list) == 0 {
		return nil, errors.New(strings.TrimSpace("the pipeline has no table " + in.Table))
	}
	slices.SortStableFunc(list, func(a, b *previewed) int { return cmp.Compare(a.Table, b.Table) })
	return list, nil
}

// recordColumns returns the columns of a schema.table. It returns nil for a database and for a sum.
func recordColumns(source stored.Member, tables []connectors.SurveyedTable, table string) []api.PreviewColumn {
	if !source.AsSource().Records {
		return nil
	}
	var columns []api.PreviewColumn
	if i := slices.IndexFunc(tables, func(t connectors.SurveyedTable) bool { return nameOf(t) == table }); i >= 0 {
		for name, typ := range tabular.DeclarableColumns(tables[i]) {
			columns = append(columns, api.PreviewColumn{Name: name, Type: typ})
		}
	}
	return columns
}

// addPreviewed adds a table for a target, or only the target if another one has the same steps.
func addPreviewed(list []*previewed, t *previewed, target string) []*previewed {
	for _, other := range list {
		if other.Source == t.Source && other.Table == t.Table && other.reached == t.reached &&
			slices.Equal(other.labels, t.labels) {
			other.Targets = append(other.Targets, target)
			return list
		}
	}
	t.Targets = []string{target}
	return append(list, t)
}
