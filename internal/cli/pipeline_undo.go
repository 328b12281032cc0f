package cli

import (
	"io"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/format/shell"
)

// savedRowsShown bounds the tables with saved rows that a status prints.
const savedRowsShown = 10

func pipelineUndoCommand(c *client) *cobra.Command {
	var in api.IncidentUndoRequest
	const short = "Put the rows that an incident has deleted or overwritten back into the copies"
	cmd := &cobra.Command{
		Use: "undo PIPELINE [TABLE...]", Short: short, Args: cobra.MinimumNArgs(1),
		Long: short + ". The copies then keep these rows, until the source's log changes them or you reload the table. " +
			"millrace pipeline status lists the saved rows with their incidents.",
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Tables = args[1:]
			done, err := c.api().UndoIncident(cmd.Context(), args[0], in)
			if err != nil {
				return err
			}
			return c.show(cmd, done, func(w io.Writer) {
				say(w, "TABLE\tTARGET\tROWS\tFROM\n")
				for _, saved := range done.SavedRows {
					say(w, "%s\t%s\t%s\t%s\n", saved.Table, saved.Target, humanize.Comma(saved.Rows), saved.SavedIn)
				}
				say(w, "these rows are back, and the copies keep them; the source is unchanged\n")
			})
		},
	}
	cmd.Flags().StringVar(&in.Incident, "incident", "", "The incident. It is necessary if there are several.")
	cmd.Flags().StringVar(&in.Target, "target", "", "Only the copies in the target with this name.")
	return cmd
}

// showSavedRows prints the latest tables with saved rows.
func showSavedRows(w io.Writer, pipeline string, all []api.SavedRows) {
	if len(all) == 0 {
		return
	}
	say(w, "saved rows; %s puts them back:\n", shell.Command("millrace pipeline undo", pipeline)+" --incident ID")
	hidden := max(0, len(all)-savedRowsShown)
	if hidden > 0 {
		say(w, "  %d earlier tables; --json lists them\n", hidden)
	}
	for _, saved := range all[hidden:] {
		rows := humanize.Comma(saved.Rows)
		if saved.Counting {
			rows = "at least " + rows
		}
		say(w, "  %s: %s: %s: rows of %s in %s: %s", saved.Incident, time.UnixMilli(saved.BeganUnixMS).Format(time.DateTime),
			saved.Target, saved.Table, saved.SavedIn, rows)
		if saved.UndoneUnixMS > 0 {
			say(w, ", put back")
		}
		if saved.ExpiresUnixMS > 0 {
			say(w, ", until %s", time.UnixMilli(saved.ExpiresUnixMS).Format(time.DateOnly))
		}
		say(w, "\n")
	}
}
