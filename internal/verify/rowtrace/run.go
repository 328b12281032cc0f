package rowtrace

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/trace"
	"github.com/millrace/millrace/internal/verify/derive"
	"github.com/millrace/millrace/internal/verify/pairing"
)

// The limits of a trace (I8). All topics of a row share the search's time and bytes.
const (
	rowsMax     = 4
	changesMax  = 10
	sourceTime  = 5 * time.Second
	searchTime  = 10 * time.Second
	searchBytes = 256 << 20
)

// Worker has a worker's access to a pipeline.
type Worker struct {
	Pipeline     *stored.Pipeline
	Kafka        kafka.Config
	OffsetsTopic string
	// Steps must not be the engine of a preview, which calls any function.
	Steps *derive.Engine
	// Survey returns a source connector's end with its tables.
	Survey func(ctx context.Context, connector string) (*pairing.End, []connectors.SurveyedTable, error)
	// Explain returns an error's text without secrets.
	Explain func(error) string
}

// Result is the outcome of an order. Refusal is set instead of Trace if the request is wrong.
type Result struct {
	Trace      *api.RowTrace
	Refusal    string
	IsNotFound bool
}

// Err returns the refusal as an error of REST, or nil.
func (r Result) Err() error {
	switch {
	case r.Refusal == "":
		return nil
	case r.IsNotFound:
		return fault.New(fault.NotFound, "%s", r.Refusal)
	}
	return fault.New(fault.Invalid, "%s", r.Refusal)
}

// Run carries out an order.
func (w Worker) Run(ctx context.Context, o Order) (Result, error) {
	rows := w.findTables(ctx, o)
	switch {
	case len(rows) == 0:
		return Result{IsNotFound: true, Refusal: fmt.Sprintf("Table %s not found; check its spelling and case. "+
			"If the pipeline does not select it, add its schema", o.Table)}, nil
	case len(rows) > rowsMax:
		return Result{Refusal: fmt.Sprintf("%d sources or schemas have a table %s: name the schema, as in %s, "+
			"or the source", len(rows), o.Table, rows[0].Table)}, nil
	}
	for _, r := range rows {
		if refusal := r.readKey(ctx); refusal != "" {
			return Result{Refusal: refusal}, nil
		}
	}
	admin, err := kafka.NewAdmin(ctx, w.Kafka)
	if err != nil {
		return Result{}, err
	}
	defer admin.Close()
	out := &api.RowTrace{}
	for _, r := range rows {
		r.admin = admin
		if err := r.follow(ctx); err != nil {
			return Result{}, err
		}
		out.Rows = append(out.Rows, r.TracedRow)
	}
	return Result{Trace: out}, nil
}

// findTables returns a row for each table that the order may mean. The sinks' reports name the tables
// of a source that is down.
func (w Worker) findTables(ctx context.Context, o Order) (rows []*row) {
	var excluded []*row
	for _, source := range w.Pipeline.With(api.RoleSource) {
		base := row{Worker: w, order: o, routes: routesOf(o.Routes, source.Part)}
		if len(base.routes) == 0 {
			continue
		}
		base.TracedRow = api.TracedRow{
			Source: source.Part, Key: o.Key, AtSource: api.RowPresenceUnknown, Changes: []api.TracedChange{},
			Notes: slices.Clone(o.Notes),
		}
		names := base.survey(ctx, source)
		for _, t := range o.Status.Tables {
			if t.Source == source.Part {
				names = append(names, t.Table)
			}
		}
		for _, name := range w.candidates(o.Table, names) {
			r := base
			r.Table, r.Notes = name, slices.Clone(base.Notes)
			if w.Pipeline.Selects(name) {
				rows = append(rows, &r)
			} else {
				excluded = append(excluded, &r)
			}
		}
	}
	if len(rows) == 0 {
		return excluded[:min(len(excluded), rowsMax)]
	}
	return rows
}

// candidates returns the known tables with a name. Without one, it returns the names in the known
// schemas that the pipeline does not select, because a survey leaves those out.
func (w Worker) candidates(table string, known []string) []string {
	var found, unselected []string
	for _, name := range known {
		if name == table || strings.HasSuffix(name, "."+table) {
			found = append(found, name)
		}
		schema, _, _ := strings.Cut(name, ".")
		full := schema + "." + table
		if strings.Contains(table, ".") {
			full = table
		}
		if !w.Pipeline.Selects(full) {
			unselected = append(unselected, full)
		}
	}
	if len(found) == 0 {
		found = unselected
	}
	slices.Sort(found)
	return slices.Compact(found)
}

func routesOf(all []stored.TargetRoute, source string) []stored.TargetRoute {
	return slices.DeleteFunc(slices.Clone(all), func(r stored.TargetRoute) bool { return r.Source != source })
}

// row is the trace of one table of one source.
type row struct {
	Worker
	api.TracedRow
	order  Order
	routes []stored.TargetRoute
	admin  *kafka.Admin
	// end and tables are nil if the source cannot be read.
	end    *pairing.End
	tables []connectors.SurveyedTable
	// key is nil if only the messages name the key's columns.
	key trace.Key
	// sourceLabel is the key before the masks. It is empty if the user may not test a guess of it.
	sourceLabel string
	// present is the source's row after the steps inside the source, or nil.
	present *api.NodeMessage
}

func (r *row) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(r.Notes, text) {
		r.Notes = append(r.Notes, text)
	}
}

// follow completes the trace. It reads the connectors' progress before the topics, so the result of a
// passed change is in the next topic.
func (r *row) follow(ctx context.Context) error {
	source := trace.Source{Excludes: !r.Pipeline.Selects(r.Table)}
	if source.Excludes {
		for _, route := range r.routes {
			r.Targets = append(r.Targets, trace.JudgeRow(source, trace.Target{Name: route.Target}, nil))
		}
		return nil
	}
	source, err := r.readSource(ctx)
	if err != nil {
		return err
	}
	readers := make([]*reader, len(r.routes))
	for i, route := range r.routes {
		if readers[i], err = r.readProgress(ctx, route); err != nil {
			return err
		}
	}
	search := &search{row: r, deadline: time.Now().Add(searchTime), bytes: searchBytes, done: map[string]*findings{}}
	first := search.topic(ctx, r.routes[0].Hops[0].Topic())
	r.Search, source.Search = first.extent, first.extent
	for _, c := range first.changes {
		r.Changes = append(r.Changes, c.TracedChange)
		if r.key == nil {
			r.Key, source.Key = c.key, c.key
		}
	}
	for _, rd := range readers {
		var verdicts []api.Verdict
		for i := range first.changes {
			v := trace.JudgeChange(rd.Target, rd.sightings(ctx, search, first, i))
			verdicts, r.Changes[i].Targets = append(verdicts, v), append(r.Changes[i].Targets, v)
		}
		r.Targets = append(r.Targets, trace.JudgeRow(source, rd.Target, verdicts))
	}
	return ctx.Err()
}
