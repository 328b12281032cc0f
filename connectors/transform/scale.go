package transform

import (
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
)

// The keys that limit and order the calls of a function.
const (
	CallsMax       = "function.calls.max"
	CallsPerSecond = "function.calls.per.second"
	OrderBy        = "function.order.by"
	OnSlow         = "function.on.slow"
	ChangeTimeout  = "function.change.timeout.ms"
)

const (
	// Auto is the value of InstancesMax with which instances follow the backlog, on all workers.
	Auto = "auto"
	// AutoInstancesMax is the largest number of a task's instances with Auto.
	AutoInstancesMax = 256

	fixedInstancesMax = 64
)

func callKeys() *configdef.Spec {
	return configdef.New(
		configdef.Key{
			Name: CallsMax, Type: configdef.Int, Default: "0", HasMin: true, Example: "128",
			Importance: configdef.Medium, Group: "Scaling", Rows: configdef.RowsStay,
			Doc: "Largest number of changes that the function handles at a time. All tasks share it, " +
				"but each gets at least 1. 0: no limit.",
		},
		configdef.Key{
			Name: CallsPerSecond, Type: configdef.Double, Default: "0", HasMin: true, Example: "500",
			Importance: configdef.Medium, Group: "Scaling", Rows: configdef.RowsStay, Check: checkRate,
			Doc: "Largest number of changes that the function gets each second. All tasks share it. 0: no limit.",
		},
		configdef.Key{
			Name: OrderBy, Type: configdef.List, Default: "", Example: "order_id",
			Importance: configdef.Low, Group: "Function", Rows: configdef.RowsStay,
			Doc: "Columns that order the calls, in addition to the row's key. The changes of a table that have " +
				"equal values in them reach the function one after the other.",
		},
		configdef.Key{
			Name: OnSlow, Type: configdef.String, Default: "", Example: "queue",
			Importance: configdef.Low, Group: "Function", Rows: configdef.RowsStay, Check: checkOnSlow,
			Doc: "Where the changes of a pipeline's slow step wait. wait: in the task, which keeps transactions " +
				"whole. queue: in Kafka, so that other tables continue. Empty: queue if function.instances.max " +
				"is auto, else wait.",
		},
		configdef.Key{
			Name: ChangeTimeout, Type: configdef.Long, Default: "0", HasMin: true, Example: "5000",
			Importance: configdef.Medium, Group: "Function", Rows: configdef.RowsStay,
			Doc: "Time in milliseconds that the function may take for one change. A late change fails alone, " +
				"and can be retried. 0: function.batch.timeout.ms sets the limit.",
		},
	)
}

// IsAuto reports whether a value of InstancesMax is Auto.
func IsAuto(value string) bool { return strings.EqualFold(strings.TrimSpace(value), Auto) }

// Instances returns the smallest and the largest number of a task's instances.
func Instances(v configdef.Values) (least, most int) {
	least = int(v.Int(InstancesMin))
	if !IsAuto(v.String(InstancesMax)) {
		most, _ = strconv.Atoi(strings.TrimSpace(v.String(InstancesMax))) // checked by the spec
		return least, max(most, 1)
	}
	if !v.IsSet(InstancesMin) {
		least = 0
	}
	return least, AutoInstancesMax
}

func checkInstancesMax(text string) error {
	n, err := strconv.Atoi(strings.TrimSpace(text))
	inRange := err == nil && n >= 1 && n <= fixedInstancesMax
	if inRange || IsAuto(text) {
		return nil
	}
	return fmt.Errorf("it must be auto, or at least 1 and no more than %d", fixedInstancesMax)
}

func checkOnSlow(text string) error {
	switch strings.TrimSpace(text) {
	case "", "wait", "queue":
		return nil
	}
	return errors.New("use wait or queue")
}

func checkRate(text string) error {
	if n, _ := strconv.ParseFloat(strings.TrimSpace(text), 64); n < 0 || math.IsNaN(n) || math.IsInf(n, 0) {
		return errors.New("it must be a finite number of at least 0")
	}
	return nil
}
