package cli

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

// everyTask is --task's default.
const everyTask = -1

func restartCommand(c *client) *cobra.Command {
	var failed, all bool
	var task int32
	cmd := &cobra.Command{
		Use:   "restart NAME",
		Short: "Restart a connector and its tasks, or one task",
		Args: func(cmd *cobra.Command, args []string) error {
			if all {
				return cobra.NoArgs(cmd, args)
			}
			return cobra.ExactArgs(1)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			if all {
				return c.restartFailed(cmd)
			}
			what := args[0]
			var err error
			if cmd.Flags().Changed("task") {
				what = fmt.Sprintf("%s-%d", args[0], task)
				err = c.api().RestartTask(cmd.Context(), args[0], task)
			} else {
				err = c.api().Restart(cmd.Context(), args[0], true, failed)
			}
			if err != nil {
				return err
			}
			return c.show(
				cmd,
				map[string]string{"connector": args[0], "result": "restarting"},
				func(w io.Writer) { say(w, "%s restarting\n", what) },
			)
		},
	}
	cmd.Flags().BoolVar(&failed, "only-failed", false, "Restart only failed tasks, and the connector if it has failed.")
	cmd.Flags().Int32Var(&task, "task", everyTask, "Restart only the task with this number.")
	cmd.Flags().BoolVar(&all, "all-failed", false, "Restart all failed connectors and tasks. Do not give a NAME.")
	cmd.MarkFlagsMutuallyExclusive("only-failed", "task", "all-failed")
	return cmd
}

func (c *client) restartFailed(cmd *cobra.Command) error {
	out, err := c.api().RestartFailed(cmd.Context())
	if err != nil {
		return err
	}
	return c.show(cmd, out, func(w io.Writer) {
		for _, name := range out.Connectors {
			say(w, "%s restarting\n", name)
		}
		if len(out.Connectors) == 0 {
			fmt.Fprintln(w, "nothing has failed")
		}
	})
}

func skipCommand(c *client) *cobra.Command {
	var task int32
	var in api.SkipRequest
	cmd := &cobra.Command{
		Use:   "skip NAME",
		Short: "Skip the record at which a sink or function has failed",
		Args:  cobra.ExactArgs(1),
		Long:  "Skip the record at which a task of a sink or function has failed; the task continues with the\nnext record. The command stops the connector and resumes it. It prints the position of the\nskipped record, which stays in its topic. To skip many records automatically, set\nerrors.tolerance=all with a dead letter queue.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if task != everyTask {
				in.Task = &task
			}
			list, err := c.api().Skip(cmd.Context(), args[0], in)
			if err != nil {
				return err
			}
			return c.show(cmd, list, func(w io.Writer) {
				for _, s := range list {
					say(
						w, "task %d skips record %s-%d@%d, which failed: %s\n", s.Task, s.Topic, s.Partition,
						s.Offset, fault.Gist(s.Reason),
					)
				}
			})
		},
	}
	cmd.Flags().Int32Var(&task, "task", everyTask, "Only the task with this number.")
	cmd.Flags().BoolVar(&in.DeadLetter, "dead-letter", false,
		"Copy the record to the dead letter queue first. Without a queue: NAME.dead-letters.")
	return cmd
}
