// Package rowtrace gathers the facts for the trace of a row, which internal/pipeline/trace judges.
//
// The leader adds its status and the recent deliveries to a request (NewOrder). A worker then reads
// the source's row, the offsets and notes of the connectors, and the topics (Run). Values never leave
// that worker.
package rowtrace

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Leader has the leader's facts.
type Leader interface {
	Routes(name string) (*stored.Pipeline, []stored.TargetRoute, error)
	Status(name string) (*api.PipelineStatus, error)
	// Deliveries returns those of the workers that answer, also with an error.
	Deliveries(ctx context.Context, connector string) ([]api.Delivery, error)
}

// Request names a row. Source may be empty, and Table may lack its schema.
type Request struct {
	Pipeline, Source, Table, Key string
	// SeesSource is true if the user may see rows before their masks.
	SeesSource bool
}

// Order is a request with the leader's facts.
type Order struct {
	Request
	Routes []stored.TargetRoute
	Status *api.PipelineStatus
	// Deliveries are by connector. Notes names the targets whose deliveries are missing.
	Deliveries map[string][]api.Delivery
	Notes      []string
}

// NewOrder completes a request, and returns its pipeline.
func NewOrder(ctx context.Context, in Request, leader Leader) (*stored.Pipeline, Order, error) {
	o := Order{Request: in, Deliveries: map[string][]api.Delivery{}}
	if in.Table == "" || in.Key == "" {
		return nil, o, fault.New(fault.Invalid, "A trace needs a table and the key of a row")
	}
	p, routes, err := leader.Routes(in.Pipeline)
	if err != nil {
		return nil, o, err
	}
	o.Routes = slices.DeleteFunc(routes, func(r stored.TargetRoute) bool {
		return in.Source != "" && r.Source != in.Source
	})
	if len(o.Routes) == 0 {
		return nil, o, fault.New(fault.NotFound, "Pipeline %s has no source %s", in.Pipeline, in.Source)
	}
	for _, r := range o.Routes {
		sender := r.Hops[len(r.Hops)-1].Name
		if _, known := o.Deliveries[sender]; known || r.Origins == nil {
			continue
		}
		list, err := leader.Deliveries(ctx, sender)
		if err != nil {
			o.Notes = append(o.Notes, "The recent deliveries of "+r.Target+" are missing: "+err.Error())
		}
		o.Deliveries[sender] = list
	}
	o.Status, err = leader.Status(in.Pipeline)
	return p, o, err
}

// ListDeliveries returns the recent deliveries of a target of events, or of all if target is empty.
func ListDeliveries(ctx context.Context, leader Leader, name, target string) (*api.Deliveries, error) {
	p, routes, err := leader.Routes(name)
	if err != nil {
		return nil, err
	}
	status, err := leader.Status(name)
	if err != nil {
		return nil, err
	}
	out := &api.Deliveries{Targets: []api.TargetDeliveries{}}
	for _, sink := range p.With(api.RoleTarget) {
		if sink.AsTarget().Events && (target == "" || target == sink.Part) {
			out.Targets = append(out.Targets, deliveriesOf(ctx, leader, routes, status, sink.Part))
		}
	}
	if target != "" && len(out.Targets) == 0 {
		return nil, fault.New(fault.NotFound, "Pipeline %s has no target of events %s. A copy lists no deliveries: "+
			"use millrace pipeline trace for its rows", name, target)
	}
	return out, nil
}

func deliveriesOf(ctx context.Context, leader Leader, routes []stored.TargetRoute, status *api.PipelineStatus,
	target string,
) api.TargetDeliveries {
	out := api.TargetDeliveries{Target: target, Deliveries: []api.Delivery{}, Trouble: troubleOf(status, target)}
	var asked []string
	for _, r := range routes {
		sender := r.Hops[len(r.Hops)-1]
		if r.Target != target || slices.Contains(asked, sender.Name) {
			continue
		}
		asked = append(asked, sender.Name)
		list, err := leader.Deliveries(ctx, sender.Name)
		if err != nil {
			out.Notes = append(out.Notes, "Deliveries are missing: "+err.Error())
		}
		if sender.IsPaused {
			out.Trouble = "The target is paused."
		}
		out.Deliveries = append(out.Deliveries, list...)
	}
	slices.SortStableFunc(out.Deliveries, func(a, b api.Delivery) int {
		return cmp.Or(cmp.Compare(b.AtUnixMS, a.AtUnixMS), cmp.Compare(b.Offset, a.Offset))
	})
	return out
}

// outageCodes are the problems that stop a whole connector.
var outageCodes = []connectors.Code{
	connectors.CodeTaskFailed, connectors.CodeTaskRetrying, connectors.CodeTaskUnassigned, connectors.CodeTaskStalled,
}

// troubleOf returns the problem that stops a source or target, or "".
func troubleOf(status *api.PipelineStatus, part string) string {
	for _, p := range status.Problems {
		if p.Part == part && (p.EndedTask || slices.Contains(outageCodes, connectors.Code(p.Code))) {
			return p.Message
		}
	}
	return ""
}
