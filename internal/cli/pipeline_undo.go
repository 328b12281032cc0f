package cli

import (
	"io"
	"strings"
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
		Long: short + ". An undo replaces no newer change, and names the rows that it leaves out. " +
			"The copies keep the other rows, until the source's log changes them or you reload the table. " +
			"millrace pipeline status lists the saved rows with their incidents.",
		RunE: func(cmd *cobra.Command, args []string) error {
			in.Tables = args[1:]
			done, err := c.api().UndoIncident(cmd.Context(), args[0], in)
			if err != nil {
				return err
			}
			if in.Discard {
				return c.show(cmd, done, func(w io.Writer) { showDiscarded(w, done.SavedRows) })
			}
			return c.show(cmd, done, func(w io.Writer) { showUndone(w, done.SavedRows) })
		},
	}
	cmd.Flags().StringVar(&in.Incident, "incident", "", "The incident. It is necessary if there are several.")
	cmd.Flags().StringVar(&in.Target, "target", "", "Only the copies in the target with this name.")
	cmd.Flags().BoolVar(&in.Discard, "discard", false,
		"Drop the saved rows for good instead. Without --incident, drop those of all incidents.")
	return cmd
}

func showDiscarded(w io.Writer, all []api.SavedRows) {
	for _, saved := range all {
		say(w, "%s: dropped %s, with saved rows of %s: %s\n", saved.Target, saved.SavedIn, saved.Table,
			humanize.Comma(saved.Rows))
	}
}

func showUndone(w io.Writer, all []api.SavedRows) {
	var total int64
	say(w, "TABLE\tTARGET\tPUT BACK\tLEFT OUT\tFROM\n")
	for _, saved := range all {
		left := min(saved.Rows, saved.NewerRows+saved.RefusedRows)
		if saved.NoUndo != "" {
			left = saved.Rows
		}
		total += saved.Rows - left
		say(w, "%s\t%s\t%s\t%s\t%s\n", saved.Table, saved.Target, humanize.Comma(saved.Rows-left),
			humanize.Comma(left), saved.SavedIn)
	}
	for _, saved := range all {
		if text := describeLeftOut(saved); text != "" {
			say(w, "%s: %s: %s\n", saved.Target, saved.Table, text)
		}
	}
	if total == 0 {
		say(w, "no row is back; the rows stay saved\n")
		return
	}
	say(w, "the copies keep the rows that are back; the source is unchanged\n")
}

// describeLeftOut says which rows an undo has not put back, or returns "".
func describeLeftOut(saved api.SavedRows) string {
	if saved.NoUndo != "" {
		return "undo is refused, because " + saved.NoUndo
	}
	var causes []string
	if saved.NewerRows > 0 {
		causes = append(causes, humanize.Comma(saved.NewerRows)+" with a newer change")
	}
	if saved.RefusedRows > 0 {
		causes = append(causes, humanize.Comma(saved.RefusedRows)+" that an index or a constraint of the copy refuses")
	}
	if len(causes) == 0 {
		return ""
	}
	text := "rows left out: " + strings.Join(causes, ", ")
	if saved.LeftOutKeys != "" {
		text += " (first keys: " + saved.LeftOutKeys + ")"
	}
	return text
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
		if text := describeLeftOut(saved); text != "" {
			say(w, "; %s", text)
		}
		say(w, "\n")
	}
}
