package cli

import (
	"io"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
)

func pipelineSuspendedCommand(c *client) *cobra.Command {
	cmd := &cobra.Command{Use: "suspended", Short: "List, retry or skip the changes that wait after a failure"}
	cmd.AddCommand(
		&cobra.Command{
			Use: "list PIPELINE", Short: "List the suspended tables and rows", Args: cobra.ExactArgs(1),
			RunE: func(cmd *cobra.Command, args []string) error {
				found, err := c.api().SuspendedRows(cmd.Context(), args[0])
				if err != nil {
					return err
				}
				return c.show(cmd, found, func(w io.Writer) {
					if len(found.Rows) == 0 {
						say(w, "nothing is suspended\n")
					} else {
						showParkedRows(w, found.Rows)
					}
				})
			},
		},
		parkedActionCommand(c, "retry", "Give waiting changes to their step or target again"),
		parkedActionCommand(c, "skip", "Retry waiting changes, and discard those that fail again"),
	)
	return cmd
}

func parkedActionCommand(c *client, action, short string) *cobra.Command {
	in := api.ParkedAction{Action: action}
	cmd := &cobra.Command{
		Use: action + " PIPELINE [TABLE]", Short: short, Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 {
				in.Table = args[1]
			}
			done, err := c.api().RetryParkedRows(cmd.Context(), args[0], in)
			if err != nil {
				return err
			}
			return c.show(cmd, done, func(w io.Writer) {
				if action == "skip" {
					say(w, "the skip has begun: changes that fail once more are discarded, and never reach their target\n")
				} else {
					say(w, "the retry has begun\n")
				}
				say(w, "millrace pipeline suspended list %s shows what remains\n", args[0])
			})
		},
	}
	cmd.Flags().StringVar(&in.Key, "row-key", "", "Only the row with this key, as the list shows it.")
	cmd.Flags().StringVar(&in.Target, "target", "", "Only the rows of this target, or with - those of the shared steps.")
	return cmd
}

func showParkedRows(w io.Writer, rows []api.ParkedRow) {
	say(w, "TABLE\tKEY\tTARGET\tSTEP\tWAITING\tSINCE\tCAUSE\n")
	for _, r := range rows {
		waiting, since := "the key", ""
		if r.WholeTable {
			waiting = "the table"
		}
		if r.Waiting > 0 { // a sink does not count
			waiting = saying("%d of %s", r.Waiting, waiting)
		}
		if r.SinceUnixMS > 0 {
			since = time.UnixMilli(r.SinceUnixMS).Format(time.DateTime)
		}
		say(w, "%s\t%s\t%s\t%s\t%s\t%s\t%.200s\n", r.Table, r.Key, r.Target, r.Step, waiting, since, r.Cause)
	}
}
