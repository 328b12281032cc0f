package cli

import (
	"errors"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
)

// scaleFlags set the number of a function's instances, and the caps of its calls.
type scaleFlags struct {
	least, calls int
	most         maxFlag
	rate         float64
	idle, drain  time.Duration
}

func (s *scaleFlags) add(cmd *cobra.Command) {
	f := cmd.Flags()
	s.most.number = 1
	f.IntVar(&s.least, "min", 1,
		"Smallest number of instances in each task; 0: none while there is no input, the default with --max auto.")
	f.Var(&s.most, "max", "Largest number of instances in each task; auto: follow the backlog, on all workers.")
	f.IntVar(&s.calls, "max-calls", 0, "Largest number of changes in flight, in the whole cluster; 0: no cap.")
	f.Float64Var(&s.rate, "max-rate", 0, "Largest number of changes per second, in the whole cluster; 0: no cap.")
	f.DurationVar(&s.idle, "idle-timeout", time.Minute, "Idle time after which an instance beyond --min ends.")
	f.DurationVar(&s.drain, "drain-target", 250*time.Millisecond,
		"Start one more instance if the remaining input would take longer than this.")
}

// given returns the values of the flags that are set, or nil if none is.
func (s *scaleFlags) given(cmd *cobra.Command) *api.FunctionScale {
	out := api.FunctionScale{
		Min: ifSet(cmd, "min", s.least), Max: ifSet(cmd, "max", s.most.number),
		MaxCalls: ifSet(cmd, "max-calls", s.calls), MaxRate: ifSet(cmd, "max-rate", s.rate),
		IdleTimeoutMS: ifSet(cmd, "idle-timeout", s.idle.Milliseconds()),
		DrainTargetMS: ifSet(cmd, "drain-target", s.drain.Milliseconds()),
	}
	if s.most.auto {
		out.Max, out.Auto = nil, new(true)
	}
	if out == (api.FunctionScale{}) {
		return nil
	}
	return &out
}

func ifSet[T any](cmd *cobra.Command, flag string, value T) *T {
	if !cmd.Flags().Changed(flag) {
		return nil
	}
	return &value
}

// maxFlag is a number or auto.
type maxFlag struct {
	number int
	auto   bool
}

func (*maxFlag) Type() string { return "string" }

func (m *maxFlag) String() string {
	if m.auto {
		return transform.Auto
	}
	return strconv.Itoa(m.number)
}

func (m *maxFlag) Set(text string) error {
	number, err := strconv.ParseInt(text, 0, 0)
	m.number, m.auto = int(number), transform.IsAuto(text)
	if err != nil && !m.auto {
		return errors.New("use a number or auto")
	}
	return nil
}
