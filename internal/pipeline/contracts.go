package pipeline

import (
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/telemetry/health"
)

// Workers check and store the contracts of steps. This file gives them the parts of the definition that
// they cannot see, and stores the changes that users accept.

// withContracts returns members that have their contracts.Policy, and whether any has lacked one that
// matters before the next edit. A source needs the secret of parked changes to hold a table.
func (d *definition) withContracts(members []Member, secret string) (_ []Member, changed bool) {
	members = slices.Clone(members)
	for i, m := range members {
		policy := d.policyOf(m)
		if m.Config[config.StreamContracts] != "" || policy == nil {
			continue
		}
		text, _ := json.Marshal(policy) // it has only text and flags
		c := maps.Clone(m.Config)
		c[config.StreamContracts] = string(text)
		if m.Role == api.RoleSource && c[config.ParkSecret] == "" {
			c[config.ParkSecret] = secret
		}
		members[i].Config, changed = c, changed || len(policy.Later)+len(policy.Covers) > 0
	}
	return members, changed
}

// policyOf returns nil if the member needs none.
func (d *definition) policyOf(m Member) *contracts.Policy {
	var p contracts.Policy
	steps := stepsOf(anySource, "", d.spec.Steps)
	checksTables := len(steps) > 0
	if slices.Contains(d.targetNames(), m.Part) && m.Role != api.RoleSource {
		t := d.target(m.Part)
		steps, checksTables = append(steps, stepsOf(anySource, t.Name, t.Steps)...), len(t.Steps) > 0 || t.When != ""
	}
	switch m.Role {
	case api.RoleSource:
		p.Later, checksTables = d.operatorNeeds(), m.Config[config.ParkSecret] != "" || checksTables
	case api.RoleTarget:
		p.Later = templateNeeds(m)
	}
	if !checksTables && len(p.Later) == 0 {
		return nil
	}
	p.Excluded = anyOf(d.spec.Exclude...)
	if len(d.spec.Tables) > 0 {
		p.Included = anyOf(slices.Concat(d.spec.Tables, sumTables(d.spec))...)
	}
	if len(steps) > 1 {
		p.Covers = coversOf(steps)
	}
	if len(p.Later)+len(p.Covers) == 0 && p.Excluded+p.Included == "" {
		return nil
	}
	return &p
}

// sumTables returns the patterns of the tables that sums create.
func sumTables(spec api.PipelineSpec) (patterns []string) {
	for _, step := range everyStep(spec) {
		if table := step.sumTable(); table != "" {
			patterns = append(patterns, literal(table))
		}
	}
	return patterns
}

// operatorNeeds returns the columns of all joins and sums. Their state cannot let one table wait, so
// the source does it.
func (d *definition) operatorNeeds() (uses []contracts.Use) {
	for _, step := range everyStep(d.spec) {
		for _, u := range operatorUses(step) {
			if len(u.Columns) > 0 {
				name := "step" + strings.TrimPrefix(step.Label, "step ")
				needs := contracts.Needs{Reads: u.Columns}
				uses = append(uses, contracts.Use{Step: name, Tables: u.Tables, Needs: needs})
			}
		}
	}
	return uses
}

func templateNeeds(sink Member) []contracts.Use {
	var columns []string
	if templates := sink.AsTarget().Templates; templates != nil {
		for _, t := range templates(sink.Config) {
			columns = slices.Concat(columns, t.Columns, t.OldColumns)
		}
	}
	if len(columns) == 0 {
		return nil
	}
	slices.Sort(columns)
	return []contracts.Use{{Step: contracts.TemplateStep, Needs: contracts.Needs{Reads: slices.Compact(columns)}}}
}

// coversOf leaves out functions, because their effect on a new table is unknown.
func coversOf(steps []Step) (covers []contracts.Cover) {
	for _, step := range steps {
		needs, isMapping := step.mappingNeeds()
		if !isMapping || !needs.Hides || needs.ByTable {
			continue
		}
		cover := contracts.Cover{Tables: anyOf(step.Tables...), Masks: needs.Masks}
		if needs.Filters {
			cover.Filters = needs.Reads
		}
		covers = append(covers, cover)
	}
	return covers
}

// mappingNeeds reports false unless the step is a valid mapping.
func (s Step) mappingNeeds() (_ contracts.Needs, ok bool) {
	if s.Mapping == "" {
		return contracts.Needs{}, false
	}
	m, err := mapping.Compile(s.Mapping, sampleCostMax)
	if err != nil {
		return contracts.Needs{}, false
	}
	return contracts.OfMapping(s.Mapping, len(s.Tables) > 0, m.OnRows()), true
}

// withoutLastingHolds leaves out the tables that wait for a contract in a source which the next pipeline
// keeps. Their changes pass the next steps, so they must not block the edit that corrects these.
func (o observation) withoutLastingHolds(next *Pipeline) observation {
	o.reports = maps.Clone(o.reports)
	for _, m := range next.With(api.RoleSource) {
		report := o.reports[m.Name]
		isHold := func(p health.Problem) bool { return contracts.IsHold(p.Code) }
		report.Problems = slices.DeleteFunc(slices.Clone(report.Problems), isHold)
		o.reports[m.Name] = report
	}
	return o
}

// Accept lets a table pass with the issues for which steps hold it now. A later change holds it again.
func (s *Service) Accept(ctx context.Context, name string, in api.Acceptance) (*api.Acceptance, error) {
	out := &api.Acceptance{}
	return out, s.modify(ctx, name, func(p *Pipeline) (err error) {
		notes, err := s.cluster.SinkNotes(ctx, contracts.Owner(name))
		if err != nil {
			return fault.New(fault.Unavailable, "Cannot read the contracts of the steps: %v", err)
		}
		isMember := func(host string) bool {
			return slices.ContainsFunc(p.Members, func(m Member) bool { return contracts.HostOf(m.Name) == host })
		}
		holds, err := contracts.ReadHolds(notes, isMember)
		if err != nil {
			return err
		}
		table, err := resolveTable(in.Table, holds.Tables())
		if fault.KindOf(err) == fault.NotFound {
			return fault.New(fault.NotFound, "No step of pipeline %s holds a table %s; see %s", name, in.Table,
				shell.Command("millrace pipeline status", name))
		} else if err != nil {
			return err
		}
		accepting, issues := holds.Accept(table)
		if len(issues) == 0 {
			return fault.New(fault.Conflict, "Table %s would break protect, which nobody can accept: "+
				"mask the column in the pipeline's first steps, or correct its entry in protect", table)
		}
		if err := s.cluster.SaveNotes(ctx, contracts.Owner(name), accepting); err != nil {
			return fault.New(fault.Unavailable, "Cannot store the acceptance: %v", err)
		}
		out.Table = table
		for _, issue := range issues {
			out.Issues = appendNew(out.Issues, issue.String())
		}
		return s.continueAfterAcceptance(ctx, p, table)
	})
}

func (s *Service) continueAfterAcceptance(ctx context.Context, p *Pipeline, table string) error {
	for _, m := range p.Members {
		if err := s.cluster.RestartFailed(ctx, m.Name); err != nil {
			return err
		}
	}
	// The tasks also retry by themselves, so a failed signal only delays them.
	_, _ = s.RetryParked(ctx, p.Spec.Name, api.ParkedAction{Action: "retry", Table: table})
	return nil
}

// forgetContracts deletes the contracts under a pipeline's name, so that its successor inherits no
// acceptance. It runs at both the deletion and the creation, either of which may find Kafka down.
func (s *Service) forgetContracts(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(ctx, cleanTime)
	defer cancel()
	notes, _ := s.cluster.SinkNotes(ctx, contracts.Owner(name))
	var deletions []connectors.Note
	for note := range notes {
		deletions = append(deletions, connectors.Note{Name: note})
	}
	if len(deletions) > 0 {
		_ = s.cluster.SaveNotes(ctx, contracts.Owner(name), deletions)
	}
}
