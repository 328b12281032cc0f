package contracts

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
)

// Policy has the parts of a pipeline's definition that the check in one connector needs, beside its
// own steps. It is the JSON in a config key, so later releases read it. Its patterns are regular
// expressions on schema.table.
type Policy struct {
	// Later are uses of columns behind the connector's steps: joins, sums and templates. These cannot
	// hold a single table themselves.
	Later []Use `json:"later,omitempty"`
	// Covers are the pipeline's masks and filters. A twin may pass if one of them applies to it.
	Covers []Cover `json:"covers,omitempty"`
	// Included and Excluded select the pipeline's tables. Included is empty for all.
	Included string `json:"included,omitempty"`
	Excluded string `json:"excluded,omitempty"`
}

// Use is the use of some tables' columns by a later step.
type Use struct {
	// Step names the step in messages, as the alias of a transform does.
	Step   string `json:"step"`
	Tables string `json:"tables,omitempty"`
	Needs  Needs  `json:"needs"`
}

// TemplateStep is the Use.Step of a target's templates.
const TemplateStep = "template"

// Cover is a mapping with the columns that it masks, and those by which it may filter.
type Cover struct {
	Tables  string   `json:"tables,omitempty"`
	Masks   []string `json:"masks,omitempty"`
	Filters []string `json:"filters,omitempty"`
}

// Rules is a compiled Policy.
type Rules struct {
	Policy
	patterns map[string]*regexp.Regexp
}

// ParsePolicy reads a Policy. An empty text is the zero Policy.
func ParsePolicy(text string) (*Rules, error) {
	r := &Rules{patterns: map[string]*regexp.Regexp{}}
	if text == "" {
		return r, nil
	}
	if err := json.Unmarshal([]byte(text), &r.Policy); err != nil {
		return nil, err
	}
	patterns := []string{r.Included, r.Excluded}
	for _, use := range r.Later {
		if patterns = append(patterns, use.Tables); use.Needs.Protects {
			return nil, fmt.Errorf("%s cannot protect a column", use.Step)
		}
	}
	for _, cover := range r.Covers {
		patterns = append(patterns, cover.Tables)
	}
	for _, pattern := range patterns {
		compiled, err := compileWhole(pattern)
		if err != nil {
			return nil, err
		}
		r.patterns[pattern] = compiled
	}
	return r, nil
}

func compileWhole(pattern string) (*regexp.Regexp, error) {
	return regexp.Compile("^(?:" + pattern + ")$")
}

// Matches reports whether one of the policy's patterns matches a table. The empty one matches all.
func (r *Rules) Matches(pattern, table string) bool {
	return pattern == "" || r.patterns[pattern].MatchString(table)
}

// StepOf returns the check of a later step.
func (r *Rules) StepOf(use Use) Step {
	definition, _ := json.Marshal(Use{Tables: use.Tables, Needs: use.Needs}) // it has only text and flags
	gets := func(t Table) bool { return r.Matches(use.Tables, t.Name) }
	return Step{ID: IDOf(string(definition)), Needs: use.Needs, Gets: gets}
}

// IsRemoved reports whether a table is no longer part of the pipeline.
func (r *Rules) IsRemoved(table string) bool {
	return table != "" && (!r.Matches(r.Included, table) || r.Excluded != "" && r.Matches(r.Excluded, table))
}

// Protection is an entry of protect. A list of them is the JSON in a config key.
type Protection struct {
	Tables string `json:"tables"`
	Column string `json:"column"`
	// Path leads to a member of the column's JSON. It is empty for the whole value.
	Path []string `json:"path,omitempty"`
	// Optional is true if only some of the tables need to have the column.
	Optional bool `json:"optional,omitempty"`

	tables *regexp.Regexp
}

// ParseProtections reads a list. An empty text is an empty list.
func ParseProtections(text string) (list []Protection, err error) {
	if text != "" {
		err = json.Unmarshal([]byte(text), &list)
	}
	for i := 0; i < len(list) && err == nil; i++ {
		list[i].tables, err = compileWhole(list[i].Tables)
	}
	return list, err
}

// protectPrefix begins the Step.ID of each entry.
const protectPrefix = "protect/"

// Step returns the check of the entry's tables.
func (p *Protection) Step() Step {
	needs := Needs{Masks: []string{p.Column}, Hides: true, Protects: true}
	if !p.Optional {
		needs.Required = needs.Masks
	}
	return Step{
		ID:    protectPrefix + strings.Join(append([]string{p.Tables, p.Column}, p.Path...), "/"),
		Needs: needs,
		Gets:  func(t Table) bool { return p.tables.MatchString(t.Name) },
	}
}
