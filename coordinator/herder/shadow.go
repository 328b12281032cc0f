package herder

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// reportSamples is how many samples a report has.
const reportSamples = 40

// begin makes a version the shadow.
func begin(f *commandv1.Function, version string, in *api.FunctionShadow) error {
	if c := f.Canary; c.GetShare() > 0 {
		return fault.New(fault.Conflict, "Version %[2]s has a share of the keys of function %[1]s: promote it or roll it back first (millrace function promote|rollback %[1]s)", f.Name, c.Version, f.Name)
	}
	t := f.Trial
	if t.GetVersion() != version {
		t = &commandv1.FunctionTrial{Version: version, BeganUnixMs: time.Now().UnixMilli()}
	}
	if in != nil {
		t.PromoteAfter = in.PromoteAfter
	}
	f.Trial = t
	return nil
}

// Shadow runs a version beside the current one, for comparison.
func (fm *FunctionManager) Shadow(ctx context.Context, name string, in api.FunctionShadow) (*api.Function, error) {
	return fm.change(ctx, name, false, func(f *commandv1.Function) error {
		switch {
		case in.Version == "":
			return fault.New(fault.Invalid, "Name the version to compare with the current version, %s", f.Current)
		case state.FunctionVersion(f, in.Version) == nil:
			return noVersion(f, in.Version)
		case in.Version == f.Current:
			return fault.New(fault.Conflict, "Version %s of function %s is the current one: choose another one to compare", in.Version, name)
		}
		return begin(f, in.Version, &in)
	})
}

// EndShadow ends the comparison.
func (fm *FunctionManager) EndShadow(ctx context.Context, name string) error {
	_, err := fm.change(ctx, name, false, func(f *commandv1.Function) error {
		f.Trial = nil
		return nil
	})
	return err
}

func noShadow(name string) error {
	return fault.New(fault.Conflict, "Function %s has no shadow; to start one, run millrace function shadow %s VERSION", name, name)
}

// Accept says that fields may differ.
func (fm *FunctionManager) Accept(ctx context.Context, name string, fields []string) (*api.Function, error) {
	if len(fields) == 0 || slices.Contains(fields, "") {
		return nil, fault.New(fault.Invalid, "Name the fields that may differ, as the shadow's differences list them")
	}
	return fm.change(ctx, name, false, func(f *commandv1.Function) error {
		if f.Trial == nil {
			return noShadow(name)
		}
		f.Trial.Accepted = append(f.Trial.Accepted, fields...)
		slices.Sort(f.Trial.Accepted)
		f.Trial.Accepted = slices.Compact(f.Trial.Accepted)
		return nil
	})
}

// Promote makes the shadow, or the canary, the current version, if the gate lets it.
func (fm *FunctionManager) Promote(ctx context.Context, name string) (*api.Function, error) {
	seen, err := fm.Function(name)
	if err != nil {
		return nil, err
	}
	return fm.change(ctx, name, false, func(f *commandv1.Function) error {
		if c := f.Canary; c.GetShare() > 0 {
			if f.Gate > c.Shadowed && !slices.Contains(f.Before, c.Version) {
				return fault.New(fault.Conflict, "The gate of function %s requires %d compared records, but version %s had only shadowed %d when it became the canary: roll it back and shadow it again (millrace function rollback %s)", name, f.Gate, c.Version, c.Shadowed, name)
			}
			makeCurrent(f, c.Version)
			return nil
		}
		if seen.Shadow == nil {
			return noShadow(name)
		}
		if _, err := passGate(f, seen.Shadow); err != nil {
			return err
		}
		makeCurrent(f, seen.Shadow.Version)
		return nil
	})
}

// passGate returns how many records a shadow has been compared on, or why that does not do.
func passGate(f *commandv1.Function, s *api.ShadowReport) (uint64, error) {
	switch {
	case f.Trial.GetVersion() != s.Version || f.Trial.GetBeganUnixMs() != s.BeganUnixMS:
		return 0, fault.New(fault.Conflict, "The shadow of function %s has just changed: check it first (millrace function status %s)", f.Name, f.Name)
	case f.Gate > 0 && s.Compared() < f.Gate:
		return 0, fault.New(fault.Conflict, "The gate of function %s requires %d compared records, but the shadow has compared only %d so far", f.Name, f.Gate, s.Compared())
	case f.Gate > 0 && len(s.Unaccepted) > 0:
		return 0, fault.New(fault.Conflict, "The gate of function %s requires that you accept every difference. These fields differ and are not accepted: %s. To accept a field, run millrace function accept %s FIELD", f.Name, strings.Join(s.Unaccepted, ", "), f.Name)
	}
	return s.Compared(), nil
}

// lookEvery is how often functions are looked at for what happens by itself.
const lookEvery = time.Second

// runFunctions promotes shadows, takes canaries back, and notes which version has worked, until ctx
// ends.
func (fm *FunctionManager) runFunctions(ctx context.Context) {
	tick := time.NewTicker(lookEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		var waiting []*commandv1.Function
		fm.cluster.View(func(s *state.State) {
			for _, f := range s.Functions() {
				if f.Trial.GetPromoteAfter() > 0 || f.Canary.GetShare() > 0 || f.Worked != f.Current {
					waiting = append(waiting, f)
				}
			}
		})
		for _, f := range waiting {
			fm.look(ctx, f)
		}
	}
}

// look does what is due for a function. What does not go through is done by another leader, or in the next second.
func (fm *FunctionManager) look(ctx context.Context, f *commandv1.Function) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	if f.Trial.GetPromoteAfter() > 0 {
		fm.promoteIfDue(ctx, f.Name)
	}
	if f.Canary.GetShare() > 0 {
		fm.endIfWorse(ctx, f.Name)
	}
	if f.Worked != f.Current {
		_, _ = fm.change(ctx, f.Name, false, func(*commandv1.Function) error { return nil }) // which notes it
	}
}

func (fm *FunctionManager) promoteIfDue(ctx context.Context, name string) {
	f, err := fm.Function(name)
	if err != nil || f.Shadow == nil || f.Shadow.PromoteAfter == 0 || f.Shadow.Compared() < f.Shadow.PromoteAfter || len(f.Shadow.Unaccepted) > 0 || len(f.Shadow.Errors) > 0 {
		return
	}
	_, _ = fm.Promote(ctx, name)
}

// reporter sums up what tasks say of a shadow.
type reporter struct {
	trial  *commandv1.FunctionTrial // nil: there is no shadow
	out    *api.ShadowReport
	fields map[string]uint64
}

func report(f *commandv1.Function) *reporter {
	t := f.Trial
	return &reporter{trial: t, fields: map[string]uint64{}, out: &api.ShadowReport{
		Version: t.GetVersion(), BeganUnixMS: t.GetBeganUnixMs(), PromoteAfter: t.GetPromoteAfter(), Accepted: orEmpty(t.GetAccepted()),
		Differences: []api.ShadowDifference{}, Samples: []api.ShadowSample{}, Unaccepted: []string{},
	}}
}

func (r *reporter) add(task string, s *clusterv1.ShadowState) {
	if r.trial == nil || s.GetVersion() != r.trial.Version || s.GetBeganUnixMs() != r.trial.BeganUnixMs {
		return // of another trial
	}
	r.out.Equal += s.Equal
	r.out.Different += s.Different
	r.out.Skipped += s.Skipped
	for _, f := range s.Fields {
		r.fields[f.Field] += f.Records
	}
	for _, x := range s.Samples {
		if len(r.out.Samples) < reportSamples {
			r.out.Samples = append(r.out.Samples, api.ShadowSample{Topic: x.Topic, Partition: x.Partition, Offset: x.Offset, Field: x.Field, Current: x.Current, Shadow: x.Shadow})
		}
	}
	if s.Error != "" {
		r.out.Errors = append(r.out.Errors, task+": "+s.Error)
	}
}

// sum returns the report; nil: there is no shadow.
func (r *reporter) sum() *api.ShadowReport {
	if r.trial == nil {
		return nil
	}
	for field, n := range r.fields {
		accepted := slices.Contains(r.trial.Accepted, field)
		r.out.Differences = append(r.out.Differences, api.ShadowDifference{Field: field, Records: n, Accepted: accepted})
		if !accepted {
			r.out.Unaccepted = append(r.out.Unaccepted, field)
		}
	}
	slices.SortFunc(r.out.Differences, func(a, b api.ShadowDifference) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.Field, b.Field))
	})
	slices.Sort(r.out.Unaccepted)
	return r.out
}
