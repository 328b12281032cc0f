package cli

import (
	"cmp"
	"context"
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
			"A task's counts include reloads, repairs, shadows and canaries. Further lines count\n" +
			"the calls of comparisons, previews and trials, since the leader started.\n\n" +
			"NAME is a function, a pipeline or a connector.",
		RunE: func(cmd *cobra.Command, args []string) error {
			list, err := c.usageOf(cmd.Context(), args)
			if err != nil {
				return err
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

// usageOf returns the usage of the named functions, pipelines and connectors, or all without names.
func (c *client) usageOf(ctx context.Context, names []string) ([]functionUsage, error) {
	functions, err := c.api().Functions(ctx)
	if err != nil {
		return nil, err
	}
	var connectors []string
	if len(names) == 0 {
		if connectors, err = c.connectorsWithFunctions(ctx); err != nil {
			return nil, err
		}
	} else {
		functions = slices.DeleteFunc(functions, func(f api.Function) bool { return !slices.Contains(names, f.Name) })
	}
	for _, name := range names {
		more, err := c.connectorsBehind(ctx, name, functions)
		if err != nil {
			return nil, err
		}
		connectors = append(connectors, more...)
	}
	slices.Sort(connectors)
	list := []functionUsage{}
	for _, name := range slices.Compact(connectors) {
		p, err := c.api().Progress(ctx, name)
		if err != nil {
			return nil, err
		}
		if u, used := sumUsage(p); used {
			list = append(list, u)
		} else if slices.Contains(names, name) {
			return nil, fault.New(fault.Invalid, "connector %s has not run a function since its tasks started", name)
		}
	}
	return append(list, usageOutsideTasks(functions)...), nil
}

func (c *client) connectorsWithFunctions(ctx context.Context) (names []string, err error) {
	all, err := c.api().Expanded(ctx)
	for name := range all {
		if info := all[name].Info; info != nil && runsFunction(info.Config) {
			names = append(names, name)
		}
	}
	return names, err
}

// connectorsBehind resolves the name of a connector, a function or a pipeline, in this order.
func (c *client) connectorsBehind(ctx context.Context, name string, functions []api.Function) ([]string, error) {
	if _, err := c.api().Progress(ctx, name); err == nil || fault.KindOf(err) != fault.NotFound {
		return []string{name}, err
	}
	if i := slices.IndexFunc(functions, func(f api.Function) bool { return f.Name == name }); i >= 0 {
		return functions[i].Connectors, nil
	}
	p, err := c.api().Pipeline(ctx, name)
	if err != nil {
		if fault.KindOf(err) == fault.NotFound {
			err = fault.New(fault.NotFound, "no function, pipeline or connector is named %s; see millrace function list", name)
		}
		return nil, err
	}
	var names []string
	for _, member := range p.Connectors {
		names = append(names, member.Name)
	}
	return names, nil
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
