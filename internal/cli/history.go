package cli

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

func (c *client) history() *cobra.Command {
	var q api.ChangesQuery
	cmd := &cobra.Command{
		Use: "history", Short: "Show who changed what and when", Args: cobra.NoArgs,
		Long: "Show the changes that users made by REST, the console or this command line, with the changed\n" +
			"keys. The newest change is the last one. Secrets are hidden. The cluster keeps the latest\n" +
			"2,000 changes, or fewer if their configs are large; the topic __millrace-history also has\n" +
			"older ones. `millrace cluster undo` undoes a change.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			list, err := c.api().Changes(cmd.Context(), q)
			if err != nil {
				return err
			}
			return c.show(cmd, list, func(w io.Writer) {
				if list.More {
					fmt.Fprintln(w, "older changes are left out (--limit)")
				}
				for _, x := range slices.Backward(list.Changes) {
					showChange(w, x)
				}
				if len(list.Changes) == 0 {
					fmt.Fprintln(w, "the history has no such change")
				}
			})
		},
	}
	cmd.Flags().StringVar(&q.Name, "name", "", "Only changes of this connector, function or node.")
	cmd.Flags().IntVar(&q.Limit, "limit", 20, "Largest number of changes, at most 1000.")
	return cmd
}

// verbs say what a change was.
var verbs = map[string]string{
	"created": "created", "config": "changed", "deleted": "deleted", "state": "set to another state",
	"restarted": "restarted",
	"offsets":   "offsets changed", "function": "changed (function)", "function_deleted": "deleted (function)",
	"drained": "drained", "undrained": "undrained", "node_removed": "removed from the cluster",
	"restored": "restored",
}

func showChange(w io.Writer, x api.Change) {
	who := x.User
	if who == "" {
		who = x.Address
	}
	verb, ok := verbs[x.Kind]
	if !ok {
		verb = x.Kind
	}
	say(w, "%d  %s  %s (node %s)  %s %s", x.ID, time.UnixMilli(x.AtUnixMS).Format(time.DateTime), orDash(who), x.Node,
		x.Name, verb)
	if x.Undoes != 0 {
		say(w, ", which undid %d", x.Undoes)
	}
	if x.Detail != "" {
		say(w, ": %s", x.Detail)
	}
	fmt.Fprintln(w)
	showChanges(w, x.Diff)
}

func (c *client) undo() *cobra.Command {
	var dry, back bool
	cmd := &cobra.Command{
		Use: "undo CHANGE", Short: "Undo a change of the history", Args: cobra.ExactArgs(1),
		Long: "Undo a change that `millrace cluster history` shows: restore the previous config, create a\ndeleted connector again, or delete a created connector. With --return, restore the config as\nit was after the change, which undoes all later changes.",
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := strconv.ParseUint(args[0], 10, 64)
			if err != nil {
				return fault.New(fault.Invalid, "%q is not the number of a change: see millrace cluster history", args[0])
			}
			u, err := c.api().PreviewUndo(cmd.Context(), id, back)
			if err == nil && !dry {
				u, err = c.api().Undo(cmd.Context(), id, back, u.State)
			}
			if err != nil {
				return err
			}
			err = c.show(cmd, u, func(w io.Writer) {
				for _, line := range u.Text {
					say(w, "%s: %s\n", u.Name, line)
				}
				showChanges(w, u.Diff)
				for _, p := range u.Problems {
					say(w, "problem: %s\n", lines(p, "  "))
				}
			})
			if err == nil && len(u.Problems) > 0 {
				return fault.New(fault.Conflict, "the change cannot be undone")
			}
			return err
		},
	}
	cmd.Flags().BoolVar(&dry, "dry-run", false, "Only show the effect.")
	cmd.Flags().BoolVar(&back, "return", false, "Restore the config as it was after the change, instead of the previous config.")
	return cmd
}
