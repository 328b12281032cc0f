package upgrade

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/value"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/planning"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Up to release 0.6, mappings saw decimals as doubles, and times and arrays as text. Their copies may
// have the wrong rows, and columns of the wrong types. Only the rows tell the first, so the correction
// compares the tables, and reloads those that differ.
// Joins and sums compared texts by their bytes. They correct themselves at their next row, and a
// reload brings a quiet table that row.

// Copies compares and reloads the copies of a pipeline.
type Copies interface {
	// Compare waits for the comparison of some tables. It fails while a worker runs another release,
	// whose steps would compute the former results again.
	Compare(ctx context.Context, pipeline string, tables []string) ([]api.TableProof, error)
	// Reload orders the reload of a table.
	Reload(ctx context.Context, pipeline, table string) error
}

// listMappings adds the correction for the copies behind row mappings, joins and sums.
func listMappings(p *stored.Pipeline, d *definition.Definition) {
	isMapped := func(t definition.Target) bool {
		return !t.Endpoint.Target.Events && slices.ContainsFunc(p.Route("", t.Name), func(step definition.Step) bool {
			return rowMappingOf(step) != nil || step.Join != nil || step.Sum != nil
		})
	}
	if slices.ContainsFunc(d.Targets, isMapped) {
		p.Corrections = append(p.Corrections, stored.Correction{Key: stored.MappingsKey})
	}
}

func rowMappingOf(step definition.Step) *mapping.Mapping {
	if m, err := mapping.Compile(step.Mapping, definition.SampleCostMax); err == nil && m.OnRows() {
		return m
	}
	return nil
}

// correctMappings orders the reloads of the tables whose results change.
func correctMappings(ctx context.Context, p *stored.Pipeline, copies Copies) error {
	var mapped, outdated, doubtful []string
	for _, source := range p.With(api.RoleSource) {
		if source.AsSource().Records { // its rows cannot be read again
			continue
		}
		survey, err := surveyOf(ctx, source)
		if err != nil {
			return err
		}
		for _, t := range survey.Tables {
			name := t.Table.Database + "." + t.Table.Name
			effect, results := followMappings(ctx, p, t.Table), resultsWithState(p, t.Table)
			if effect.isMapped {
				mapped = append(mapped, name)
			}
			mapped = append(mapped, results...)
			if effect.isRetyped {
				outdated = append(outdated, name)
			}
			if effect.readsTypedValues || len(results) > 0 {
				doubtful = append(doubtful, name)
			}
		}
	}
	if len(mapped) == 0 {
		return nil
	}
	proofs, err := copies.Compare(ctx, p.Spec.Name, mapped)
	if err != nil {
		return err
	}
	for _, proof := range proofs {
		// A copy without differing keys has only replaced values, at which a reload would wait.
		hasWrongRows := proof.Result == api.ProofDifferent && len(proof.Keys) > 0
		isUnproven := proof.Result == api.ProofUnknown || proof.Result == api.ProofPartial
		switch input := p.InputOf(proof.Table); {
		case hasWrongRows:
			outdated = append(outdated, input)
		case !isUnproven || !slices.Contains(doubtful, input):
		case mayNeverCompare(p, p.Member(proof.Sink)): // only a reload makes such a copy right for sure
			outdated = append(outdated, input)
		default: // the next attempt may find the table equal, and spare it the reload
			return errors.New("table " + proof.Table + " was not compared: " + proof.Reason)
		}
	}
	if len(outdated) > 0 && !p.Repairs() {
		return errors.New("that needs a reload of " + definition.Enumerate(outdated) + ", and verify.repair is false")
	}
	for _, table := range slices.Compact(slices.Sorted(slices.Values(outdated))) {
		if err := copies.Reload(ctx, p.Spec.Name, table); err != nil {
			return err
		}
	}
	return nil
}

// mayNeverCompare reports whether a sink writes a log of changes, or is behind a function.
func mayNeverCompare(p *stored.Pipeline, sink stored.Member) bool {
	isFunction := func(step definition.Step) bool { return step.Function != "" }
	return sink.AsTarget().Log || slices.ContainsFunc(p.Route("", sink.Part), isFunction)
}

// resultsWithState returns the tables that the joins and sums make of a table with a collation.
func resultsWithState(p *stored.Pipeline, t *record.Table) (results []string) {
	name := t.Database + "." + t.Name
	if !slices.ContainsFunc(value.TableOf(t).Types, func(t *value.Type) bool { return t != nil && t.Collation.Folds() }) {
		return nil
	}
	for _, step := range definition.EveryStep(p.Spec) {
		if step.Join != nil && definition.Matcher(step.Join.Table)(name) {
			results = append(results, name)
		} else if step.Sum != nil && definition.Matcher(step.Sum.Table)(name) {
			results = append(results, t.Database+"."+step.SumTable())
		}
	}
	return results
}

// formerlyUntyped are the kinds of computed or picked columns that became doubles or text.
var formerlyUntyped = []value.Kind{
	value.Decimal, value.Date, value.Time, value.DateTime, value.Interval, value.UUID, value.Address, value.Array,
}

// mappingEffect says how the row mappings before a table's copies may change them.
type mappingEffect struct {
	isMapped bool
	// isRetyped means that a column gets another type now.
	isRetyped bool
	// readsTypedValues means that a mapping reads a column which it used to see as a double or as plain text.
	readsTypedValues bool
}

// readsTypedValues reports whether a mapping reads a column whose values compute differently now.
func readsTypedValues(m *mapping.Mapping, t *value.Table) bool {
	return slices.ContainsFunc(m.Usage().Read, func(name string) bool {
		typ := t.TypeOf(name, 0)
		return typ != nil && (slices.Contains(formerlyUntyped, typ.Kind) || typ.Kind == value.Instant ||
			typ.IsPadded || typ.Collation.Folds())
	})
}

func followMappings(ctx context.Context, p *stored.Pipeline, t *record.Table) (effect mappingEffect) {
	name := t.Database + "." + t.Name
	for _, sink := range p.With(api.RoleTarget) {
		types := value.TableOf(t)
		for _, step := range p.Route("", sink.Part) {
			m := rowMappingOf(step)
			if m == nil || !p.Copies(sink, name) || !step.Applies(name) {
				continue
			}
			effect.isMapped = true
			effect.readsTypedValues = effect.readsTypedValues || readsTypedValues(m, types)
			_, results := m.Check(types)
			if results == nil {
				continue
			}
			kept := keptColumns(ctx, m, types)
			types = &value.Table{Source: types.Source, Name: types.Name}
			for _, c := range results {
				types.Names, types.Types = append(types.Names, c.Name), append(types.Types, c.Type)
				if c.Type != nil && slices.Contains(formerlyUntyped, c.Type.Kind) && !kept[c.Name] {
					effect.isRetyped = true
				}
			}
		}
	}
	return effect
}

// keptColumns names the results that have always kept their types, because the mapping leaves them in
// the row, only renames them, or overwrites them. A mapping without the table's types gives the
// first two an origin.
func keptColumns(ctx context.Context, m *mapping.Mapping, t *value.Table) map[string]bool {
	given := &mapping.Change{Op: "insert", Table: t.Name}
	for i, name := range t.Names {
		given.Row = append(given.Row, mapping.ExampleColumn(name, t.Types[i]))
		given.Row[i].Origin = name
	}
	action, results, _ := m.ApplyRow(ctx, given)
	if action != mapping.Replace { // the example tells nothing, so only the written names count
		changed, isKnown := m.Usage().Changed()
		results = slices.DeleteFunc(given.Row, func(c mapping.Column) bool {
			return !isKnown || slices.Contains(changed, c.Name)
		})
	}
	kept, written := map[string]bool{}, m.Usage().Written()
	for _, c := range results {
		kept[c.Name] = c.Origin != nil || slices.Contains(written, c.Name) && t.TypeOf(c.Name, 0) != nil
	}
	return kept
}

// surveyOf returns an empty survey for a source that makes none.
func surveyOf(ctx context.Context, source stored.Member) (*connectors.Survey, error) {
	ctx, cancel := context.WithTimeout(ctx, planning.PlanTime)
	defer cancel()
	survey := &connectors.Survey{}
	err := source.Call(func(plugin *connectors.Plugin, resolved definition.Settings) (err error) {
		if surveyor, ok := plugin.NewSource().(connectors.Surveyor); ok {
			survey, err = surveyor.Survey(ctx, resolved)
		}
		return err
	})
	return survey, err
}
