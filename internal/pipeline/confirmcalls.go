package pipeline

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/dustin/go-humanize"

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

// repeatedCallNotes says how many rows each function gets again from the running reloads. A table's
// size is known only from its last comparison.
func (o observation) repeatedCallNotes(tables []api.PipelineTable) (notes []string) {
	if !slices.ContainsFunc(tables, func(t api.PipelineTable) bool { return t.State == api.TableReloading }) {
		return nil
	}
	d, err := define(o.Spec)
	if err != nil {
		return nil
	}
	for _, c := range d.callers() {
		rows := map[[2]string]int64{}
		names := map[string]bool{}
		for _, t := range tables {
			isOnWay := c.target == nil || c.target.Name == t.Target && c.target.reloads()
			if t.State != api.TableReloading || !isOnWay || !c.gets(o.Pipeline, t.Table) {
				continue
			}
			id := [2]string{t.Source, t.Table}
			rows[id], names[t.Table] = comparedRows(tables, t), true
		}
		if len(rows) > 0 {
			notes = append(notes, o.describeRepeatedCalls(c, slices.Sorted(maps.Keys(names)), rows))
		}
	}
	return notes
}

// comparedRows returns the most rows that a comparison has found in any copy of a table, or 0.
func comparedRows(tables []api.PipelineTable, of api.PipelineTable) (rows int64) {
	for _, t := range tables {
		if t.Source == of.Source && t.Table == of.Table && t.Proof != nil {
			rows = max(rows, t.Proof.Rows)
		}
	}
	return rows
}

func (o observation) describeRepeatedCalls(c caller, tables []string, rows map[[2]string]int64) string {
	var total int64
	for _, n := range rows {
		total += n
	}
	note := fmt.Sprintf("%s: A reload sends the rows of %s through the function again.", c.Label, enumerate(tables))
	if slices.Contains(slices.Collect(maps.Values(rows)), 0) {
		note += " Their number is unknown, because no comparison has counted them all."
	} else {
		note += " They are " + humanize.Comma(total) + " or more."
	}
	if o.Spec.ConfirmCalls == 0 {
		note += " To make such reloads wait for your answer, set confirm_calls in the pipeline's file."
	}
	return note
}
