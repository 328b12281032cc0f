package herder

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/function/workload"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

const (
	// whole is a share of all, in hundredths of a percent.
	whole = 10000
	// defaultMaxErrors is one percent.
	defaultMaxErrors = 100
	// leastRecords is for how many records the share of errors is taken at least, so that the first one that fails does not decide.
	leastRecords = 1000
)

// Canary gives a version a share of the keys, or another share.
func (fm *FunctionManager) Canary(ctx context.Context, name string, in api.FunctionCanary) (*api.Function, error) {
	seen, err := fm.Function(name)
	if err != nil {
		return nil, err
	}
	return fm.change(ctx, name, false, func(f *commandv1.Function) error {
		in := in
		if in.Version == "" && f.Canary.GetShare() > 0 {
			in.Version = f.Canary.Version
		}
		switch {
		case in.Version == "":
			return fault.New(fault.Invalid, "Name the version to which you want to give a share of the keys; %s is the current version", f.Current)
		case state.FunctionVersion(f, in.Version) == nil:
			return noVersion(f, in.Version)
		}
		shadowed, of := uint64(0), f.Trial.GetVersion()
		switch {
		case f.Canary.GetShare() > 0 && f.Canary.Version == in.Version:
		case f.Gate > 0 && !slices.Contains(f.Before, in.Version):
			if of == "" || seen.Shadow == nil {
				return fault.New(fault.Conflict, "The gate of function %s requires that a version first shadows %d records: run millrace function shadow %s %s", name, f.Gate, name, in.Version)
			}
			var err error
			if shadowed, err = passGate(f, seen.Shadow); err != nil {
				return err
			}
		}
		return startCanary(f, in, shadowed)
	})
}

// startCanary gives a version its share. One that has a share already goes on with the new one.
func startCanary(f *commandv1.Function, in api.FunctionCanary, shadowed uint64) error {
	c := f.Canary
	if c.GetShare() > 0 && c.Version != in.Version {
		return fault.New(fault.Conflict, "Version %[2]s already has a share of the keys of function %[1]s: promote it or roll it back first (millrace function promote|rollback %[1]s)", f.Name, c.Version, f.Name)
	}
	if in.Version == f.Current {
		return fault.New(fault.Conflict, "Version %s of function %s is the current one: it already has all keys", in.Version, f.Name)
	}
	if of := f.Trial.GetVersion(); of != "" && of != in.Version {
		return fault.New(fault.Conflict, "Version %s of function %s is its shadow: end the comparison first (millrace function shadow %s --end)", of, f.Name, f.Name)
	}
	share := math.Round(in.SharePercent * 100)
	if !(share >= 1 && share < whole) {
		return fault.New(fault.Invalid, "share_percent is %v, but must be from 0.01 to 99.99; to give the version all keys, promote it", in.SharePercent)
	}
	if c.GetShare() == 0 {
		c = &commandv1.FunctionCanary{Version: in.Version, MaxErrors: defaultMaxErrors, BeganUnixMs: time.Now().UnixMilli(), Shadowed: shadowed}
	}
	c.Share = uint32(share)
	if in.MaxErrorsPercent != nil {
		limit := math.Round(*in.MaxErrorsPercent * 100)
		if !(limit >= 0 && limit <= whole) {
			return fault.New(fault.Invalid, "max_errors_percent is %v, but must be from 0 to 100 (100: never roll back)", *in.MaxErrorsPercent)
		}
		c.MaxErrors = uint32(limit)
	}
	f.Canary = c
	if f.Trial.GetVersion() == in.Version {
		f.Trial = nil
	}
	return nil
}

// EndCanary gives all keys back to the current version.
func (fm *FunctionManager) EndCanary(ctx context.Context, name string) error {
	_, err := fm.change(ctx, name, false, func(f *commandv1.Function) error {
		f.Canary = nil
		return nil
	})
	return err
}

// endIfWorse takes a canary back that fails too many records which the current version can do.
func (fm *FunctionManager) endIfWorse(ctx context.Context, name string) {
	seen, err := fm.Function(name)
	if err != nil || seen.Canary == nil {
		return
	}
	began, records, worse := seen.Canary.BeganUnixMS, seen.Canary.Records, seen.Canary.Worse
	_, _ = fm.change(ctx, name, false, func(f *commandv1.Function) error {
		c := f.Canary
		if c.GetShare() == 0 || c.BeganUnixMs != began || worse*whole <= uint64(c.MaxErrors)*max(records, leastRecords) {
			return nil
		}
		c.Ended = fmt.Sprintf("the canary failed %[2]d of %[1]d records that version %[3]s can process; at most %[4]v %% were allowed", records, worse, f.Current, float64(c.MaxErrors)/100)
		c.Share = 0
		return nil
	})
}

// noteWorks notes if the current version works in a task: from then on no task goes back to the one before by itself.
func (fm *FunctionManager) noteWorks(f *commandv1.Function) {
	if f.Worked == f.Current {
		return
	}
	fm.cluster.eachTask(f.Name, func(_ string, _ int32, u unit) {
		if u.s.GetProgress().GetFunctionState().GetVersion() == f.Current {
			f.Worked = f.Current
		}
	})
}

// canaryReporter sums up what tasks say of a canary.
type canaryReporter struct {
	canary         *commandv1.FunctionCanary // nil: there is none
	out            *api.CanaryReport
	usage, current *clusterv1.FunctionUsage
}

func newCanaryReporter(f *commandv1.Function) *canaryReporter {
	c := f.Canary
	return &canaryReporter{
		canary: c, usage: &clusterv1.FunctionUsage{Name: f.Name, Version: c.GetVersion()}, current: &clusterv1.FunctionUsage{Name: f.Name, Version: f.Current},
		out: &api.CanaryReport{
			Version: c.GetVersion(), SharePercent: float64(c.GetShare()) / 100, MaxErrorsPercent: float64(c.GetMaxErrors()) / 100, BeganUnixMS: c.GetBeganUnixMs(), Ended: c.GetEnded(),
		},
	}
}

func (r *canaryReporter) add(task string, s *clusterv1.CanaryState) {
	if r.canary == nil || s.GetVersion() != r.canary.Version || s.GetBeganUnixMs() != r.canary.BeganUnixMs {
		return // of another canary
	}
	r.out.Records += s.Records
	r.out.Worse += s.Worse
	if s.Share == r.canary.Share {
		r.out.Tasks++
	}
	addUsage(r.usage, s.Usage)
	addUsage(r.current, s.Current)
	if s.Error != "" {
		r.out.Errors = append(r.out.Errors, task+": "+s.Error)
	}
}

// sum returns the report; nil: there is no canary.
func (r *canaryReporter) sum() *api.CanaryReport {
	if r.canary == nil {
		return nil
	}
	r.out.Usage, r.out.CurrentUsage = workload.UsageOf(r.usage), workload.UsageOf(r.current)
	return r.out
}

// addUsage adds up what a function has used in several tasks.
func addUsage(sum, u *clusterv1.FunctionUsage) {
	if u == nil {
		return
	}
	sum.Instances += u.Instances
	sum.Invocations += u.Invocations
	sum.RecordsIn += u.RecordsIn
	sum.RecordsOut += u.RecordsOut
	sum.BytesIn += u.BytesIn
	sum.BytesOut += u.BytesOut
	sum.BusySeconds += u.BusySeconds
	sum.RecordErrors += u.RecordErrors
	sum.Crashes += u.Crashes
	sum.ColdStarts += u.ColdStarts
	sum.Restarts += u.Restarts
	sum.GigabyteSeconds += u.GigabyteSeconds
	sum.CpuSeconds += u.CpuSeconds
	sum.ThrottledSeconds += u.ThrottledSeconds
}
