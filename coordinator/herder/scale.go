package herder

import (
	"context"
	"maps"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/function/fleet"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

const (
	scaleMin   = "function.instances.min"
	scaleIdle  = "function.idle.timeout.ms"
	scaleDrain = "function.drain.target.ms"
)

// Scale changes the number of a function's instances, and the caps of its calls.
func (fm *FunctionManager) Scale(ctx context.Context, name string, in api.FunctionScale) (*api.Function, error) {
	return fm.change(ctx, name, false, func(f *commandv1.Function) error { return rescale(f, &in) })
}

// rescale applies the fields that are set in a request.
func rescale(f *commandv1.Function, in *api.FunctionScale) error {
	if in == nil {
		return nil
	}
	scale := map[string]string{}
	maps.Copy(scale, f.Scale)
	if in.Auto != nil && fleet.IsAuto(scale) {
		delete(scale, fleet.InstancesMax)
	}
	setInteger(scale, scaleMin, in.Min)
	setInteger(scale, fleet.InstancesMax, in.Max)
	setInteger(scale, scaleIdle, in.IdleTimeoutMS)
	setInteger(scale, scaleDrain, in.DrainTargetMS)
	setInteger(scale, fleet.CallsMax, in.MaxCalls)
	if in.MaxRate != nil {
		scale[fleet.CallsPerSecond] = strconv.FormatFloat(*in.MaxRate, 'f', -1, 64)
	}
	if deref(in.Auto) {
		scale[fleet.InstancesMax] = fleet.Auto
	}
	for _, key := range []string{fleet.CallsMax, fleet.CallsPerSecond} {
		if scale[key] == "0" {
			delete(scale, key)
		}
	}
	p, _ := connectors.Lookup(transformClass)
	_, problems := p.Spec.Parse(scale)
	var msgs []string
	for _, x := range problems {
		if _, given := scale[x.Key]; given || x.Key == fleet.InstancesMax {
			msgs = append(msgs, x.Message)
		}
	}
	if len(msgs) > 0 {
		return fault.New(fault.Invalid, "The function's scale is invalid:\n%s", strings.Join(msgs, "\n"))
	}
	f.Scale = scale
	return nil
}

func setInteger[T int | int64](scale map[string]string, key string, value *T) {
	if value != nil {
		scale[key] = strconv.FormatInt(int64(*value), 10)
	}
}

// scaleOf returns a function's scale, with the defaults of the keys that are not set.
func scaleOf(scale map[string]string) *api.FunctionScale {
	p, ok := connectors.Lookup(transformClass)
	if !ok {
		return &api.FunctionScale{}
	}
	v, _ := p.Spec.Parse(scale)
	least := int(v.Int(scaleMin))
	most, _ := strconv.Atoi(v.String(fleet.InstancesMax))
	idle, drain := v.Int(scaleIdle), v.Int(scaleDrain)
	out := &api.FunctionScale{Min: &least, Max: &most, IdleTimeoutMS: &idle, DrainTargetMS: &drain}
	if fleet.IsAuto(scale) {
		out.Auto, out.Max = new(true), new(fleet.AutoInstancesMax)
		if !v.IsSet(scaleMin) {
			out.Min = new(0)
		}
	}
	if calls := int(v.Int(fleet.CallsMax)); calls > 0 {
		out.MaxCalls = &calls
	}
	if rate := v.Float(fleet.CallsPerSecond); rate > 0 {
		out.MaxRate = &rate
	}
	return out
}
