package definition

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
)

// Systems lists the registered sources and targets for help texts and forms.
func Systems() *api.PipelineSystems {
	out, endpoints := &api.PipelineSystems{}, connectors.Endpoints()
	slices.SortStableFunc(endpoints, func(a, b *connectors.Endpoint) int { return cmp.Compare(limits(a), limits(b)) })
	for _, e := range endpoints {
		for _, scheme := range e.Schemes {
			if scheme.Label == "" {
				continue
			}
			_, rest, _ := strings.Cut(e.Example, "://")
			s := api.PipelineSystem{
				Label: scheme.Label, Scheme: scheme.Name, Port: scheme.Port, Help: e.Help, WholeURL: e.WholeURL,
				Example: scheme.Name + "://" + strings.Replace(rest, ":"+e.Schemes[0].Port+"/", ":"+scheme.Port+"/", 1),
			}
			s.Aliases = OtherSchemes(e, scheme)
			if e.Source != nil {
				out.Sources = append(out.Sources, s)
				continue
			}
			if !e.Target.Log && !e.Target.Events {
				s.Shapes = append([]string{ShapeMirror}, e.Target.Shapes...)
			}
			s.Purposes, s.Events = e.Target.Purposes, e.Target.Events
			out.Targets = append(out.Targets, s)
		}
	}
	return out
}

// limits counts the features that an endpoint lacks. Forms preselect the system with the fewest.
func limits(e *connectors.Endpoint) int {
	lacks := []bool{e.WholeURL}
	if s := e.Source; s != nil {
		lacks = append(lacks, s.Documents || s.Records, s.Records)
	}
	if t := e.Target; t != nil {
		lacks = append(lacks, !t.Transactions, !t.CompletesChanges, !t.Schemas, t.Log, t.Events)
	}
	return Count(lacks...)
}
