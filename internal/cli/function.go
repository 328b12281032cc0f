package cli

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

func newFunctionCommand(c *client) *cobra.Command {
	cmd := &cobra.Command{
		Use: "function", Short: "Write, test, deploy and monitor functions",
		Aliases: []string{"functions"},
	}
	cmd.AddCommand(functionDeployCommand(c), functionCanaryCommand(c), functionListCommand(c), functionStatusCommand(c), functionLogsCommand(c), functionScaleCommand(c), functionRollbackCommand(c), functionDeleteCommand(c),
		functionShadowCommand(c), functionPromoteCommand(c), functionAcceptCommand(c), functionReplayCommand(c), functionUsageCommand(c), functionNewCommand(c), functionDevCommand(c), functionTestCommand(c))
	return cmd
}

// functionUsage is what the function of a connector has used, over its tasks.
type functionUsage struct {
	Connector string `json:"connector"`
	// Purpose replaces Connector for the calls outside of tasks.
	Purpose string `json:"purpose,omitempty"`
	api.FunctionUsage
}

func functionUsageCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "usage [NAME...]", Short: "Show the resources that functions have used since their tasks started",
		Long: "Show the resources that functions have used since their tasks started: calls, records,\n" +
			"bytes, time in calls, memory multiplied by time, errors and starts. The counts of a task\n" +
			"start at zero when it moves or restarts; the metrics millrace_function_* keep the history.\n" +
			"A task's counts include reloads, repairs, shadows and canaries. Without NAME, further lines count\n" +
			"the calls of comparisons, previews and trials, since the leader started.",
		RunE: func(cmd *cobra.Command, args []string) error {
			named := len(args) > 0
			if !named {
				all, err := c.api().Expanded(cmd.Context())
				if err != nil {
					return err
				}
				for _, name := range slices.Sorted(maps.Keys(all)) {
					if i := all[name].Info; i != nil && runsFunction(i.Config) {
						args = append(args, name)
					}
				}
			}
			list := []functionUsage{}
			for _, name := range args {
				p, err := c.api().Progress(cmd.Context(), name)
				if err != nil {
					return err
				}
				if u, used := sumUsage(p); used {
					list = append(list, u)
				} else if named {
					return fault.New(fault.Invalid, "connector %s has not run a function since its tasks started", name)
				}
			}
			if !named {
				functions, err := c.api().Functions(cmd.Context())
				if err != nil {
					return err
				}
				list = append(list, usageOutsideTasks(functions)...)
			}
			return c.show(cmd, list, func(w io.Writer) {
				fmt.Fprintln(w, "CONNECTOR\tFUNCTION\tVERSION\tINSTANCES\tCALLS\tRECORDS IN\tOUT\tMB IN\tOUT\tBUSY S\tCPU S\tGB S\tERRORS\tCRASHES\tCOLD STARTS\tRESTARTS")
				for _, u := range list {
					say(
						w,
						"%s\t%s\t%s\t%d\t%d\t%d\t%d\t%.1f\t%.1f\t%.1f\t%.1f\t%.2f\t%d\t%d\t%d\t%d\n",
						cmp.Or(u.Connector, "("+u.Purpose+")"),
						u.Name, orDash(u.Version), u.Instances, u.Invocations, u.RecordsIn, u.RecordsOut,
						float64(u.BytesIn)/1e6, float64(u.BytesOut)/1e6, u.BusySeconds, u.CPUSeconds,
						u.GigabyteSeconds, u.RecordErrors, u.Crashes, u.ColdStarts, u.Restarts,
					)
				}
			})
		},
	}
}

func usageOutsideTasks(functions []api.Function) (list []functionUsage) {
	for _, f := range functions {
		for _, purpose := range slices.Sorted(maps.Keys(f.UsageOutsideTasks)) {
			list = append(list, functionUsage{Purpose: purpose, FunctionUsage: f.UsageOutsideTasks[purpose]})
		}
	}
	return list
}

// runsFunction reports whether a connector is a transform, or has a function or mapping among its transforms.
func runsFunction(config map[string]string) bool {
	if config["connector.class"] == "transform" {
		return true
	}
	for alias := range strings.SplitSeq(config["transforms"], ",") {
		if t := config["transforms."+strings.TrimSpace(alias)+".type"]; t == "function" || t == "mapping" {
			return true
		}
	}
	return false
}

// sumUsage adds the tasks up; false: no function has run.
func sumUsage(p *api.Progress) (functionUsage, bool) {
	sum := functionUsage{Connector: p.Name}
	used := false
	for _, t := range p.Tasks {
		u := t.Function
		if u == nil {
			continue
		}
		used = true
		sum.Add(*u)
	}
	return sum, used
}
