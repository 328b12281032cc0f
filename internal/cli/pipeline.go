package cli

import (
	"context"
	"errors"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

func newPipelineCommand(c *client) *cobra.Command {
	cmd := &cobra.Command{Use: "pipeline", Short: "Copy whole databases, and keep the copies equal"}
	cmd.AddCommand(
		pipelineCreateCommand(c), pipelinePlanCommand(c), pipelineStatusCommand(c), pipelineWaitCommand(c),
		pipelineListCommand(c), pipelineGetCommand(c), pipelineDeleteCommand(c), pipelineTableCommand(c),
		pipelineReloadCommand(c), newPipelineVerifyCommand(c), newPipelineCutoverCommand(c), newPipelinePreviewCommand(c),
		pipelineTraceCommand(c), pipelineDeliveriesCommand(c),
		pipelineSuspendedCommand(c), pipelineConfirmCommand(c), pipelineKeepCommand(c), pipelineMissedCommand(c),
		pipelineUndoCommand(c), pipelineAcceptCommand(c),
		pipelineReplayCommand(c),
		pipelineLogsCommand(c),
		pipelineStateCommand(c, "pause", "Pause a pipeline", (*api.Client).PausePipeline),
		pipelineStateCommand(c, "resume", "Resume a pipeline, and restart its failed tasks", (*api.Client).ResumePipeline),
	)
	return cmd
}

func pipelineStatusCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "status NAME", Short: "Show the state, rows, lag and last comparison of each table", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			status, err := c.api().PipelineStatus(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			return c.show(cmd, status, func(w io.Writer) { showPipelineStatus(w, status) })
		},
	}
}

func pipelineWaitCommand(c *client) *cobra.Command {
	var timeout time.Duration
	cmd := &cobra.Command{
		Use: "wait NAME", Short: "Wait until the targets have all changes committed before now", Args: cobra.ExactArgs(1),
		Long: "Wait until all tables are loaded, and the targets have all changes committed before now.\n" +
			"The command fails at once if something is paused or has failed for good. It fails after\n" +
			"45 seconds if a problem lasts that Millrace retries, such as a suspended table.",
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			if timeout != 0 {
				var cancel context.CancelFunc
				ctx, cancel = context.WithTimeout(ctx, timeout)
				defer cancel()
			}
			var meter loadMeter
			err := during(cmd, meter.String, func() error { return c.api().WaitForPipeline(ctx, args[0], meter.update) })
			if errors.Is(err, context.DeadlineExceeded) {
				return fault.New(fault.Unavailable, "pipeline %s has not caught up within %v: %s", args[0], timeout, meter.cause())
			} else if err != nil {
				return err
			}
			return c.show(cmd, meter.last.Load(), func(w io.Writer) { say(w, "pipeline %s has caught up\n", args[0]) })
		},
	}
	cmd.Flags().DurationVar(&timeout, "timeout", 0, "Longest wait, such as 10m. 0: no limit.")
	return cmd
}

func pipelineListCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the pipelines", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := c.api().Pipelines(cmd.Context())
			if err != nil {
				return err
			}
			return c.show(cmd, list, func(w io.Writer) {
				say(w, "NAME\tSTATE\tTABLES\tPROBLEMS\n")
				for _, p := range list.Pipelines {
					say(w, "%s\t%s\t%d\t%d\n", p.Pipeline.Spec.Name, string(p.State), p.Tables, p.Problems)
				}
			})
		},
	}
}

func pipelineGetCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "get NAME", Short: "Print a pipeline as a file for millrace apply, without secrets", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := c.api().Pipeline(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if c.json {
				return c.show(cmd, p, nil)
			}
			encoder := yaml.NewEncoder(cmd.OutOrStdout())
			encoder.SetIndent(2)
			return errors.Join(encoder.Encode(p.Spec), encoder.Close())
		},
	}
}

func pipelineDeleteCommand(c *client) *cobra.Command {
	var clean, keepSlots, discards bool
	cmd := &cobra.Command{
		Use: "delete NAME", Short: "Delete a pipeline with its slots; the copied tables stay",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			deleted, err := c.api().DeletePipeline(cmd.Context(), args[0], clean, api.KeepSlots.If(keepSlots),
				api.DiscardWaiting.If(discards))
			if err != nil {
				return err
			}
			return c.show(cmd, deleted, func(w io.Writer) {
				say(w, "pipeline %s deleted\n", args[0])
				showLeftovers(w, deleted.Leftovers)
			})
		},
	}
	cmd.Flags().BoolVar(&clean, "clean", false,
		"Also remove its topics. Otherwise the command lists them.")
	cmd.Flags().BoolVar(&keepSlots, "keep-slots", false,
		"Leave its replication slots and publications. The source then keeps its log until you drop them.")
	addDiscardFlag(cmd, &discards)
	return cmd
}

// addDiscardFlag adds the flag of the commands that can end the way of waiting changes.
func addDiscardFlag(cmd *cobra.Command, discards *bool) {
	cmd.Flags().BoolVar(discards, "discard-waiting", false,
		"Give up the waiting changes that a target needs, if they cannot be delivered first.")
}

func pipelineReloadCommand(c *client) *cobra.Command {
	var discards bool
	cmd := &cobra.Command{
		Use: "reload NAME", Short: "Load all tables again, for example after lost records", Args: cobra.ExactArgs(1),
		Long: "Load all tables again, through new connectors. Targets of events keep their place.\n" +
			"Kafka loses the delivered changes, so no replay reaches back before a reload.\n" +
			"Waiting changes that no load can replace are delivered first, or the reload is refused.",
		RunE: func(cmd *cobra.Command, args []string) error {
			p, err := c.api().ReloadPipeline(cmd.Context(), args[0], api.DiscardWaiting.If(discards))
			if err != nil {
				return err
			}
			return c.show(cmd, p, func(w io.Writer) {
				say(w, "pipeline %s is reloading\n", args[0])
				showPlannedCalls(w, p.Calls)
				showLeftovers(w, p.Leftovers)
			})
		},
	}
	addDiscardFlag(cmd, &discards)
	return cmd
}

func pipelineStateCommand(c *client, verb, short string, call func(*api.Client, context.Context, string) error,
) *cobra.Command {
	return &cobra.Command{
		Use: verb + " NAME", Short: short, Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := call(c.api(), cmd.Context(), args[0]); err != nil {
				return err
			}
			return c.show(cmd, map[string]string{"name": args[0], "action": verb}, func(w io.Writer) {
				say(w, "pipeline %s %sd\n", args[0], verb)
			})
		},
	}
}

func pipelineTableCommand(c *client) *cobra.Command {
	cmd := &cobra.Command{Use: "table", Short: "Add, remove, pause, resume, reload or approve one table"}
	for _, action := range []struct{ short, result string }{
		{"Add a table to a pipeline, and load it", "added"},
		{"Remove a table from all targets of a pipeline; its copies stay", "removed; any copies stay"},
		{"Pause the copies of a table; their changes wait in Kafka, and targets of events continue", "paused in all copies"},
		{"Resume a paused table", "resumed"},
		{"Reload a table; readers see a complete table meanwhile", "is reloading"},
		{"Approve a new table, or the new columns of a table, with on_new: hold", "approved"},
	} {
		verb := strings.ToLower(strings.Fields(action.short)[0])
		var discards bool
		sub := &cobra.Command{
			Use: verb + " PIPELINE TABLE", Short: action.short, Args: cobra.ExactArgs(2),
			RunE: func(cmd *cobra.Command, args []string) error {
				in := api.TableAction{Action: verb, Table: args[1], DiscardWaiting: discards}
				done, err := c.api().ChangeTable(cmd.Context(), args[0], in)
				if err != nil {
					return err
				}
				return c.show(cmd, done, func(w io.Writer) {
					say(w, "table %s %s\n", done.Table, action.result)
					showPlannedCalls(w, done.Calls)
				})
			},
		}
		if verb == "remove" {
			addDiscardFlag(sub, &discards)
		}
		cmd.AddCommand(sub)
	}
	return cmd
}
