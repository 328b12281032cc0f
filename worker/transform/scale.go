package transform

import (
	"runtime"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	spec "github.com/millrace/millrace/connectors/transform"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// scaleOf returns a task's scale. The connector's tasks share the caps equally.
func scaleOf(v configdef.Values, d runner.Deps) pipe.Scale {
	tasks := max(d.Tasks, 1)
	s := pipe.Scale{
		Idle: v.Duration(spec.IdleTimeout), Drain: v.Duration(spec.DrainTarget),
		Auto: spec.IsAuto(v.String(spec.InstancesMax)), CallsPerSecond: v.Float(spec.CallsPerSecond) / float64(tasks),
	}
	s.Min, s.Max = spec.Instances(v)
	if s.Auto && !RunsProgram(v.Given()) { // a built-in step only computes
		s.Max = max(s.Min, runtime.GOMAXPROCS(0))
	}
	if calls := int(v.Int(spec.CallsMax)); calls > 0 {
		s.CallsMax = max(calls/tasks, 1)
	}
	if v.Bool(spec.State) { // a state's key may differ from the record's, so all records share one lane
		s.Min, s.Max = min(s.Min, 1), 1
	}
	return s
}

// withinShare lowers the caps of s to the task's share of the function's caps.
func withinShare(s pipe.Scale, share *clusterv1.FunctionShare) pipe.Scale {
	s.CallsMax = lowerCap(s.CallsMax, int(share.GetCallsMax()))
	s.CallsPerSecond = lowerCap(s.CallsPerSecond, share.GetCallsPerSecond())
	return s
}

// lowerCap returns the stricter of two caps. Zero is no cap.
func lowerCap[T int | float64](a, b T) T {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// stepOptions returns the options that do not depend on a function's version.
func stepOptions(v configdef.Values, raw map[string]string, d runner.Deps) pipe.Options {
	o := pipe.Options{
		Output: v.String(spec.Output), Routes: v.List(spec.Routes), State: stateOf(v, d),
		Destination: v.Bool(spec.Destination), Program: RunsProgram(raw), OrderBy: v.List(spec.OrderBy),
		OnSlow: pipe.SlowPolicy(strings.TrimSpace(v.String(spec.OnSlow))),
	}
	if v.Bool(spec.Transactions) {
		o.Transactions = &pipe.TransactionLimits{
			Changes: int(v.Int(spec.TransactionChangesMax)), Bytes: int(v.Int(spec.TransactionBytesMax)),
		}
	}
	if tables := v.String(spec.Tables); tables != "" {
		o.Tables, _ = spec.TablePattern(tables) // checked by the spec
	}
	return o
}
