package rest

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/auth/login"
	"github.com/millrace/millrace/internal/config"
	healthmodel "github.com/millrace/millrace/internal/telemetry/health"
)

// visible returns the part of a shared route's response that a user may see. It does not change body.
func visible(rights login.Rights, body any) any {
	if rights.Everywhere(login.SeeConfigs) {
		return body
	}
	sees := seer(rights)
	switch b := body.(type) {
	case map[string]api.Expanded:
		return visibleConnectors(rights, b)
	case *api.Pipelines:
		return visiblePipelines(rights, b)
	case *api.Overview:
		return visibleOverview(rights, b)
	case *healthmodel.Report:
		out := *b
		out.Problems = keep(b.Problems, func(p healthmodel.Problem) bool { return sees(p.Connector) })
		return &out
	case *api.Cluster:
		out := *b
		out.Nodes = slices.Clone(b.Nodes)
		for i, n := range b.Nodes {
			// A unit's name does not tell where the connector's name ends.
			out.Nodes[i].Units = keep(n.Units, func(string) bool { return rights.Everywhere(login.SeeStatus) })
		}
		return &out
	case []api.Topic:
		out := slices.Clone(b)
		for i, t := range b {
			out[i].WrittenBy, out[i].ReadBy = keep(t.WrittenBy, sees), keep(t.ReadBy, sees)
			out[i].DeadLettersOf = keep(t.DeadLettersOf, sees)
		}
		return keep(out, func(t api.Topic) bool { return len(t.WrittenBy)+len(t.ReadBy)+len(t.DeadLettersOf) > 0 })
	case []api.DeadLetterQueue:
		return keep(b, func(q api.DeadLetterQueue) bool { return coversAll(q.Connectors, sees) })
	}
	return body
}

// seer returns a function that reports whether a user may see that a name exists.
func seer(rights login.Rights) func(name string) bool {
	return func(name string) bool { return rights.On(login.SeeStatus, name) }
}

// keep returns a copy of list with the wanted elements.
func keep[T any](list []T, wanted func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(x T) bool { return !wanted(x) })
}

func coversAll(names []string, allowed func(string) bool) bool {
	return len(names) > 0 && len(keep(names, allowed)) == len(names)
}

func visibleConnectors(rights login.Rights, all map[string]api.Expanded) map[string]api.Expanded {
	out := map[string]api.Expanded{}
	for name, c := range all {
		if c.Info != nil && !rights.On(login.SeeConfigs, name) {
			info := *c.Info
			info.Config = map[string]string{config.Name: name, config.ConnectorClass: info.Config[config.ConnectorClass]}
			c.Info = &info
		}
		if rights.On(login.SeeStatus, name) {
			out[name] = c
		}
	}
	return out
}

func visiblePipelines(rights login.Rights, all *api.Pipelines) *api.Pipelines {
	list := keep(all.Pipelines, func(p api.PipelineSummary) bool { return seer(rights)(p.Pipeline.Spec.Name) })
	for i, p := range list {
		if name := p.Pipeline.Spec.Name; !rights.On(login.SeeConfigs, name) {
			list[i].Pipeline.Spec = api.PipelineSpec{
				Name: name, Sources: []api.PipelineSource{}, Targets: []api.PipelineTarget{},
			}
		}
	}
	return &api.Pipelines{Pipelines: list}
}

func visibleOverview(rights login.Rights, all *api.Overview) *api.Overview {
	if rights.Everywhere(login.SeeStatus) {
		return all
	}
	out, sees := *all, seer(rights)
	out.Connectors = keep(all.Connectors, func(b api.Brief) bool { return sees(b.Name) })
	out.Links = keep(all.Links, func(l api.Link) bool { return sees(l.From) && sees(l.To) })
	return &out
}

// visibleChanges returns a full page of the changes that a user may see.
func (s *Server) visibleChanges(rights login.Rights, q api.ChangesQuery) *api.Changes {
	if rights.Everywhere(login.SeeConfigs) {
		return s.opts.Herder.ChangeHistory.Changes(q)
	}
	limit, list := cmp.Or(q.Limit, 100), []api.Change{}
	for q.Limit = 1000; len(list) <= limit; {
		page := s.opts.Herder.ChangeHistory.Changes(q)
		list = append(list, keep(page.Changes, func(c api.Change) bool { return rights.On(login.SeeConfigs, c.Name) })...)
		if !page.More {
			break
		}
		q.Before = page.Changes[len(page.Changes)-1].ID
	}
	return &api.Changes{Changes: list[:min(len(list), limit)], More: len(list) > limit}
}

// seesTopic reports whether a user may see a topic's records: one of the user's connectors reads it, or only they
// write it.
func (s *Server) seesTopic(rights login.Rights, topic string) bool {
	if rights.Everywhere(login.SeeRecords) {
		return true
	}
	allowed := func(name string) bool { return rights.On(login.SeeRecords, name) }
	readers, writers := s.opts.Herder.TopicReader.TopicUsers(topic)
	return slices.ContainsFunc(readers, allowed) || coversAll(writers, allowed)
}
