package workload

import (
	"fmt"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/function/dispatch"
)

const (
	keyName      = "function.name"
	keyInstances = "function.instances.max"
	keyCalls     = "function.calls.max"
	keyRate      = "function.calls.per.second"
	keyOrderBy   = "function.order.by"
	keyAddress   = "function.address"
	keyCommand   = "function.command"
)

// Settings has the keys that limit a function in one connector.
type Settings struct {
	// Own has the connector's keys of the function. They override Scale, the deployed function's.
	Own, Scale map[string]string
}

// FunctionKeys returns the keys of the user's function in a connector's config, or nil if it has
// none. alias names the transform of a function inside a source or sink.
func FunctionKeys(config map[string]string) (keys map[string]string, alias string) {
	if config[keyName]+config[keyCommand]+config[keyAddress] != "" {
		return config, ""
	}
	for alias := range strings.SplitSeq(config["transforms"], ",") {
		alias = strings.TrimSpace(alias)
		prefix := "transforms." + alias + "."
		if config[prefix+"type"] != "function" {
			continue
		}
		keys = map[string]string{}
		for key, value := range config {
			if name, ok := strings.CutPrefix(key, prefix); ok {
				keys[name] = value
			}
		}
		return keys, alias
	}
	return nil, ""
}

// IsAuto reports whether the instances follow the backlog.
func (s Settings) IsAuto() bool {
	value, overridden := s.Own[keyInstances]
	if !overridden {
		value = s.Scale[keyInstances]
	}
	return strings.EqualFold(strings.TrimSpace(value), "auto")
}

// AutoAdvice says how to let the instances follow the backlog.
func (s Settings) AutoAdvice() string { return s.advice(keyInstances, "--max", "auto") }

// advice says how to set a key. The command has no effect on a key that the connector overrides.
func (s Settings) advice(key, flag, value string) string {
	if _, overridden := s.Own[key]; overridden || s.Own[keyName] == "" {
		return fmt.Sprintf("set %s=%s in the config of the step or connector", key, value)
	}
	return "run " + shell.Command("millrace function scale", s.Own[keyName]) + " " + flag + " " + value
}

// Explain describes the limit of a load, and says how to lift it. Both are empty without a limit.
// Settings without Own stand for an HTTP target.
func Explain(load api.FunctionLoad, s Settings) (cause, fix string) {
	concurrency := "If the function waits for a service, raise the concurrency in its code."
	if load.Concurrency <= 1 {
		concurrency = "If the function waits for a service, declare a concurrency in its code."
	}
	switch limit := dispatch.Limit(load.Limit); {
	case limit == dispatch.LimitNone:
		return "", ""
	case limit == dispatch.LimitOrder && s.Own[keyOrderBy] != "":
		return "Changes wait for earlier changes with the same values of " + s.Own[keyOrderBy] + ".",
			"Choose columns with more values in order_by, or make each call faster."
	case limit == dispatch.LimitOrder:
		return "Changes wait for earlier changes of their keys.", "Only faster calls help, because each key keeps its order."
	case limit == dispatch.LimitService:
		return "The called service asks for retries, so Millrace makes fewer calls.",
			"Check the service and its quota. The calls increase again when it accepts them."
	case s.Own == nil:
		return "The requests have reached their limit.", "Raise max.in.flight.requests in the target's config."
	case limit == dispatch.LimitCalls:
		return "The calls in flight have reached their cap.", "To remove it, " + s.advice(keyCalls, "--max-calls", "0")
	case limit == dispatch.LimitRate:
		return "The calls per second have reached their cap.", "To remove it, " + s.advice(keyRate, "--max-rate", "0")
	case limit == dispatch.LimitInstances && s.IsAuto():
		return "The function has the most instances that one task can use.", concurrency
	case limit == dispatch.LimitInstances:
		return "The function has its largest number of instances.", concurrency + " For more instances, " + s.AutoAdvice()
	case limit == dispatch.LimitWorkers && s.Own[keyName] == "":
		return "The task's worker has no room for another instance.",
			concurrency + " To use other workers, deploy it with millrace function deploy."
	case limit == dispatch.LimitWorkers:
		return "No worker has room for another instance.",
			concurrency + " For more instances, raise the nodes' --function-instances-max, or add a worker: " +
				"millrace node --roles worker --join ADDRESS"
	case limit == dispatch.LimitState:
		return "The function keeps state, so it has one instance.", "Move its slow work into a step without state."
	}
	return "The worker reports the limit " + load.Limit + ".", "" // it runs a later version
}
