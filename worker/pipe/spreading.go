package pipe

import "github.com/millrace/millrace/internal/pipeline/spread"

// SingleTaskReason returns why the steps cannot run in several tasks of a sink, or "". A deployment
// can change the result. f may be nil.
func (f *Inline) SingleTaskReason() spread.Reason {
	if f == nil {
		return ""
	}
	switch { // the other steps are built in, and treat each row alone
	case f.main.opts.State != nil:
		return spread.KeyedState
	case len(f.main.opts.OrderBy) > 0: // rows of different sources can have equal values
		return spread.OrderedCalls
	case f.main.pool.state().scale.CallsMax > 0: // each task would get at least one call
		return spread.CappedCalls
	}
	return ""
}
