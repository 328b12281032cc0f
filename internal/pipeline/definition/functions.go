package definition

import (
	"cmp"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/workload"
)

const (
	onSlowWait, OnSlowQueue = "wait", "queue"
	// KeySinkOrder is the key of order_by in a sink of events.
	KeySinkOrder    = "order.by"
	orderColumnsMax = 16
)

// RunsFunction reports whether the keys of a step are those of a user's function.
func RunsFunction(keys Settings) bool {
	own, _ := workload.FunctionKeys(keys)
	return own != nil
}

// checkCalls checks the fields of a step that only functions have.
func checkCalls(path string, s api.PipelineStep) error {
	keys := StepConfig("", s)
	switch isFunction := RunsFunction(keys); {
	case s.OrderBy != nil && !isFunction:
		return invalid(path+".order_by", "only a function has this key; other steps keep the order of all changes")
	case s.OnSlow != "" && !isFunction:
		return invalid(path+".on_slow", "only a function has this key")
	}
	return cmp.Or(checkOrderBy(path, s.OrderBy, s.OnError),
		CheckChoice(path+".on_slow", s.OnSlow, onSlowWait, OnSlowQueue))
}

func checkOrderBy(path string, columns []string, onError string) error {
	if columns == nil {
		return nil
	}
	path += ".order_by"
	if SuspendsRow(onError) {
		return invalid(path, "with on_error: suspend-row, later rows would overtake a suspended one; remove one of the two keys")
	}
	return cmp.Or(checkCount(path, len(columns), 1, orderColumnsMax), each(path, columns, checkColumn))
}

// checkOrder checks a target's order_by.
func (t Target) checkOrder(path string) error {
	if t.OrderBy == nil {
		return nil
	}
	supported := t.Function != ""
	if plugin, ok := connectors.Lookup(t.Endpoint.Class); ok && !supported && t.Endpoint.Target.Events {
		_, supported = plugin.Spec.Lookup(KeySinkOrder)
	}
	if !supported {
		return invalid(path+".order_by", "only functions and HTTP targets have this key; to sort a copy, use layout")
	}
	return checkOrderBy(path, t.OrderBy, t.OnError)
}
