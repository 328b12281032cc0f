package pipeline

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/verify/contract"
)

func checkConfirmCalls(calls int64) error {
	if calls < 0 {
		return invalid("confirm_calls", "the number cannot be negative")
	}
	return nil
}

// addConfirmKeys makes a source ask before large reloads of the tables that reach a function.
func (d *definition) addConfirmKeys(c settings, s source) {
	if d.spec.ConfirmCalls == 0 || !s.hasKey(contract.ConfirmRowsKey) {
		return
	}
	var tables []string
	for _, f := range d.callers() {
		if f.alias != aliasFunction || f.target.reloads() {
			tables = append(tables, cmp.Or(anyOf(f.Tables...), ".*"))
		}
	}
	slices.Sort(tables)
	c[contract.ConfirmRowsKey] = strconv.FormatInt(d.spec.ConfirmCalls, 10)
	c[contract.ConfirmTablesKey] = strings.Join(slices.Compact(tables), ",")
}

// confirmReloads releases the reloads that wait for a confirmation, and returns them.
func (s *Service) confirmReloads(ctx context.Context, p *Pipeline, in api.Confirmation) ([]api.ConfirmedCopy, error) {
	var confirmed []api.ConfirmedCopy
	for _, m := range p.With(api.RoleSource) {
		for _, problem := range s.cluster.Report(m.Name).Problems {
			isNamed := len(in.Tables) == 0 || matcher(in.Tables...)(problem.Table)
			if problem.Code != connectors.CodeReloadUnconfirmed || !isNamed {
				continue
			}
			if err := s.cluster.Signal(ctx, m.Name, signalOf(contract.ConfirmSignal, []string{problem.Table})); err != nil {
				return nil, err
			}
			confirmed = append(confirmed, api.ConfirmedCopy{
				Source: m.Part, Target: "*", Table: problem.Table, Difference: "its reload has waited",
			})
		}
	}
	return confirmed, nil
}
