package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
)

func pipelineMissedCommand(c *client) *cobra.Command {
	cmd := &cobra.Command{Use: "missed", Short: "Answer a target of events that has missed changes"}
	cmd.AddCommand(
		missedAnswerCommand(c, "send", api.SendMissed, "Send a target rows in place of the changes that it has missed",
			"The target gets the rows that the repair of a copy has found to differ, also as deletes. Without such a "+
				"repair it gets all rows of the table. millrace pipeline status says which."),
		missedAnswerCommand(c, "accept", api.AcceptMissed,
			"Let a target continue without the changes that it has missed",
			"Without tables, the answer is for all that millrace pipeline status names."),
	)
	return cmd
}

func missedAnswerCommand(c *client, verb, action, short, details string) *cobra.Command {
	in := api.Confirmation{Action: action}
	cmd := &cobra.Command{
		Use: verb + " PIPELINE [TABLE...]", Short: short, Long: short + ". " + details, Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Tables = args[1:]
			done, err := c.api().ConfirmCopies(cmd.Context(), args[0], in)
			if err != nil {
				return err
			}
			return c.show(cmd, done, func(w io.Writer) { showMissedAnswer(w, args[0], done) })
		},
	}
	cmd.Flags().StringVar(&in.Target, "target", "", "Only the target with this name.")
	return cmd
}

func showMissedAnswer(w io.Writer, pipeline string, done *api.ConfirmedCopies) {
	say(w, "TABLE\tTARGET\n")
	for _, answered := range done.Copies {
		say(w, "%s\t%s\n", answered.Table, answered.Target)
	}
	if done.Action == api.AcceptMissed {
		say(w, "these tables continue without the missed changes\n")
		return
	}
	say(w, "Millrace now sends the rows; %s waits for that\n", shell.Command("millrace pipeline wait", pipeline))
}
