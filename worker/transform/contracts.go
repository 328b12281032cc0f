package transform

import (
	"github.com/millrace/millrace/connectors/configdef"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// mappingContract returns nil for an invalid mapping, whose start fails.
func mappingContract(v configdef.Values, d runner.Deps) *pipe.Contract {
	text := v.String(spec.Mapping)
	m, err := mapping.Compile(text, uint64(v.Int(spec.MappingCost)))
	if err != nil {
		return nil
	}
	needs := contracts.OfMapping(text, v.String(spec.Tables) != "", m.OnRows())
	needs.Accepted, needs.OnlyRenames = v.List(spec.Renames), d.Pipeline == ""
	return &pipe.Contract{ID: contracts.IDOf(text), Needs: needs}
}

func conditionContract(v configdef.Values) *pipe.Contract {
	text := v.String(spec.SelectWhen)
	if text == "" {
		return nil
	}
	return &pipe.Contract{ID: contracts.IDOf("when " + text), Needs: contracts.OfCondition(text)}
}

// functionContract returns the contract of one version, and lets its instances report their effects.
// A function that only receives changes cannot hide anything, so only its declared columns count.
func functionContract(name string, v configdef.Values, d runner.Deps, o *Options) *pipe.Contract {
	c := &pipe.Contract{ID: contracts.IDOf("function " + name), Needs: contracts.OfFunction(v.List(spec.Columns))}
	if o.Destination || o.Transactions || o.hasEvents() {
		c.Needs = contracts.Needs{Reads: c.Needs.Reads}
	}
	c.Needs.Accepted, c.Needs.OnlyRenames = o.Renames, d.Pipeline == ""
	switch {
	case !c.Needs.Learns:
	case d.Pipeline == "": // it would forget the learned columns at each restart
		c.Needs.ReadsAll = !c.Needs.Declares
	case o.columns != nil:
		o.learned = change.NewEffectLog(name)
		c.Effects = []*change.EffectLog{o.learned}
		if o.columns.effects != nil {
			c.Effects = append(c.Effects, o.columns.effects)
		}
	}
	return c
}

// effectLog returns the log for an instance's effects, or nil. Comparisons need those of a function
// that they cannot run.
func (o *Options) effectLog(isOpaque bool) *change.EffectLog {
	if isOpaque && o.columns != nil && o.columns.effects != nil {
		return o.columns.effects
	}
	return o.learned
}
