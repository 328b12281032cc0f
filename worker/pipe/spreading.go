package pipe

import "github.com/millrace/millrace/internal/pipeline/spread"

// SingleTaskReason returns why the steps cannot run in several tasks of a sink, or "" if they can.
// The result can change when a user deploys the function again. f may be nil.
func (f *Inline) SingleTaskReason() spread.Reason {
	if f == nil {
		return ""
	}
	// Only the main step can be a user's function. Built-in steps treat each row alone.
	switch scale := f.main.pool.state().scale; {
	case f.main.opts.State != nil:
		return spread.KeyedState
	case len(f.main.opts.OrderBy) > 0: // rows of different sources can have the same order_by value
		return spread.OrderedCalls
	case scale.CallsMax > 0: // each task needs one call, so several tasks could exceed the cap
		return spread.CappedCalls
	case scale.CallsPerSecond > 0: // a busy source would get only its task's share of the rate
		return spread.RateLimit
	}
	return ""
}
