package expansion

import (
	"encoding/json"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Workers check and store the contracts of steps. This file gives them the parts of the definition that
// they cannot see, and stores the changes that users accept.

// addContracts gives the members their contracts.Policy. A source also needs the secret of parked
// changes, to hold a table.
func (x *expansion) addContracts() {
	for _, m := range x.members {
		policy := policyOf(&x.Definition, m)
		if m.Config[config.StreamContracts] != "" || policy == nil {
			continue
		}
		text, _ := json.Marshal(policy) // it has only text and flags
		m.Config[config.StreamContracts] = string(text)
		if m.Role == api.RoleSource && m.Config[config.ParkSecret] == "" {
			m.Config[config.ParkSecret] = x.Secret
		}
	}
}

// policyOf returns nil if the member needs none.
func policyOf(d *definition.Definition, m stored.Member) *contracts.Policy {
	var p contracts.Policy
	steps := definition.StepsOf(definition.AnySource, "", d.Spec.Steps)
	checksTables := len(steps) > 0
	if slices.Contains(d.TargetNames(), m.Part) && m.Role != api.RoleSource {
		t := d.Target(m.Part)
		steps, checksTables = append(steps, definition.StepsOf(definition.AnySource, t.Name, t.Steps)...), len(t.Steps) > 0 ||
			t.When != ""
	}
	switch m.Role {
	case api.RoleSource:
		p.Later, checksTables = operatorNeeds(d), m.Config[config.ParkSecret] != "" || checksTables
	case api.RoleTarget:
		p.Later = templateNeeds(m)
	}
	if !checksTables && len(p.Later) == 0 {
		return nil
	}
	p.Excluded = definition.AnyOf(d.Spec.Exclude...)
	if len(d.Spec.Tables) > 0 {
		p.Included = definition.AnyOf(slices.Concat(d.Spec.Tables, definition.SumTables(d.Spec))...)
	}
	if len(steps) > 1 {
		p.Covers = coversOf(steps)
	}
	if len(p.Later)+len(p.Covers) == 0 && p.Excluded+p.Included == "" {
		return nil
	}
	return &p
}

// operatorNeeds returns the columns of all joins and sums. Their state cannot let one table wait, so
// the source does it.
func operatorNeeds(d *definition.Definition) (uses []contracts.Use) {
	for _, step := range definition.EveryStep(d.Spec) {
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

func templateNeeds(sink stored.Member) []contracts.Use {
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
func coversOf(steps []definition.Step) (covers []contracts.Cover) {
	for _, step := range steps {
		needs, isMapping := step.MappingNeeds()
		if !isMapping || !needs.Hides || needs.ByTable {
			continue
		}
		cover := contracts.Cover{Tables: definition.AnyOf(step.Tables...), Masks: needs.Masks}
		if needs.Filters {
			cover.Filters = needs.Reads
		}
		covers = append(covers, cover)
	}
	return covers
}
