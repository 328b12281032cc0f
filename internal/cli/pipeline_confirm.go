package cli

import (
	"cmp"
	"io"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
)

func pipelineConfirmCommand(c *client) *cobra.Command {
	return confirmationCommand(c, "confirm", "Allow a waiting reload, or a repair that deletes or overwrites rows",
		"Millrace now makes these copies equal")
}

func pipelineKeepCommand(c *client) *cobra.Command {
	return confirmationCommand(c, "keep", "Keep the rows that a waiting repair would delete or overwrite",
		"these copies keep their rows, and are compared again")
}

func confirmationCommand(c *client, action, short, effect string) *cobra.Command {
	in := api.Confirmation{Action: action}
	cmd := &cobra.Command{
		Use: action + " PIPELINE [TABLE...]", Short: short, Args: cobra.MinimumNArgs(1),
		Long: short + ". Without tables, the answer is for all copies that millrace pipeline status shows as waiting.",
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Tables = args[1:]
			done, err := c.api().ConfirmCopies(cmd.Context(), args[0], in)
			if err != nil {
				return err
			}
			return c.show(cmd, done, func(w io.Writer) { showConfirmed(w, args[0], effect, done.Copies) })
		},
	}
	cmd.Flags().StringVar(&in.Target, "target", "", "Only the copies in the target with this name.")
	return cmd
}

func showConfirmed(w io.Writer, pipeline, effect string, copies []api.ConfirmedCopy) {
	// An answer is either for reloads, which concern all targets, or for differences.
	if len(copies) > 0 && copies[0].Target == "*" {
		effect = "Millrace now reloads these tables"
		say(w, "TABLE\tSOURCE\n")
		for _, copied := range copies {
			say(w, "%s\t%s\n", copied.Table, copied.Source)
		}
	} else {
		say(w, "TABLE\tTARGET\tDIFFERENCE\n")
		for _, copied := range copies {
			say(w, "%s\t%s\t%s\n", copied.Table, copied.Target, cmp.Or(copied.Difference, "not compared"))
		}
	}
	say(w, "%s; %s waits for that\n", effect, shell.Command("millrace pipeline wait", pipeline))
}
