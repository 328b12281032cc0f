package herder

import (
	"context"
	"maps"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// Scale changes the number of a function's instances, and the caps of its calls.
func (h *Herder) Scale(ctx context.Context, name string, in api.FunctionScale) (*api.Function, error) {
	return h.change(ctx, name, false, func(f *commandv1.Function) error { return rescale(f, &in) })
}

// rescale applies the fields that are set in a request.
func rescale(f *commandv1.Function, in *api.FunctionScale) error {
	if in == nil {
		return nil
	}
	scale := map[string]string{}
	maps.Copy(scale, f.Scale)
	if in.Auto != nil && transform.IsAuto(scale[transform.InstancesMax]) {
		delete(scale, transform.InstancesMax)
	}
	setInteger(scale, transform.InstancesMin, in.Min)
	setInteger(scale, transform.InstancesMax, in.Max)
	setInteger(scale, transform.IdleTimeout, in.IdleTimeoutMS)
	setInteger(scale, transform.DrainTarget, in.DrainTargetMS)
	setInteger(scale, transform.CallsMax, in.MaxCalls)
	if in.MaxRate != nil {
		scale[transform.CallsPerSecond] = strconv.FormatFloat(*in.MaxRate, 'f', -1, 64)
	}
	if deref(in.Auto) {
		scale[transform.InstancesMax] = transform.Auto
	}
	for _, key := range []string{transform.CallsMax, transform.CallsPerSecond} {
		if scale[key] == "0" {
			delete(scale, key)
		}
	}
	_, problems := transform.Spec().Parse(scale)
	var msgs []string
	for _, x := range problems {
		if _, given := scale[x.Key]; given || x.Key == transform.InstancesMax {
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
	v, _ := transform.Spec().Parse(scale)
	least, most := transform.Instances(v)
	idle, drain := v.Int(transform.IdleTimeout), v.Int(transform.DrainTarget)
	out := &api.FunctionScale{Min: &least, Max: &most, IdleTimeoutMS: &idle, DrainTargetMS: &drain}
	if auto := transform.IsAuto(v.String(transform.InstancesMax)); auto {
		out.Auto = &auto
	}
	if calls := int(v.Int(transform.CallsMax)); calls > 0 {
		out.MaxCalls = &calls
	}
	if rate := v.Float(transform.CallsPerSecond); rate > 0 {
		out.MaxRate = &rate
	}
	return out
}
