package cli

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

// askNode refuses flags about brokers for commands that a node answers.
func askNode(cmd *cobra.Command) error {
	if cmd.Flags().Changed("brokers") {
		return fault.New(fault.Invalid, "%s does not support --brokers: the command asks a node, which knows its brokers", cmd.CommandPath())
	}
	return nil
}

func topicRecordsCommand(c *client) *cobra.Command {
	var q api.RecordsQuery
	var partition int32
	cmd := &cobra.Command{
		Use: "records TOPIC", Short: "Show records decoded, by time, offset or key", Args: cobra.ExactArgs(1),
		Long:    "Show committed records of a topic. The converters of the connector that uses the topic decode\nthem. For a change, the command shows the old and the new row. The newest records come first,\nunless you set --from. The command stops after 10 s or 64 MB, and shows how to continue.",
		Example: "  millrace topic records shop.shop.customers --record-key 17\n  millrace topic records shop.shop.customers --from 2h --limit 5",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := askNode(cmd); err != nil {
				return err
			}
			if partition >= 0 {
				q.Partition = &partition
			}
			page, err := c.api().Records(cmd.Context(), args[0], q)
			if err != nil {
				return err
			}
			return c.show(cmd, page, func(w io.Writer) { printPage(w, page) })
		},
	}
	f := cmd.Flags()
	f.StringVar(&q.From, "from", "", "Start: earliest, an offset, a time (2026-01-31T12:00:00Z), or an age (2h). Empty: the newest records first.")
	f.StringVar(&q.Key, "record-key", "", "Only records with this key, or changes of the row with this primary key; several columns as 17,3.")
	f.Int32Var(&partition, "partition", -1, "Only this partition.")
	f.IntVar(&q.Limit, "limit", 20, "Largest number of records, up to 500.")
	f.StringVar(&q.Connector, "connector", "", "Connector whose converter settings decode the records. Empty: one that uses the topic.")
	f.StringVar(&q.Cause, "cause", "", "Only dead letters of this cause.")
	f.StringVar(&q.Cursor, "cursor", "", "Continue at this position, which the previous page has shown.")
	return cmd
}

func printPage(w io.Writer, page *api.Records) {
	for i := range page.Records {
		printRecord(w, &page.Records[i])
	}
	switch {
	case page.Limited && page.ReachedUnixMS > 0:
		say(w, "(%d records read, up to those of %s; continue with --cursor %s)\n", page.LookedAt, stamp(page.ReachedUnixMS), page.Next)
	case page.Next != "":
		say(w, "(there are more; continue with --cursor %s)\n", page.Next)
	case len(page.Records) == 0:
		fmt.Fprintln(w, "no records")
	}
}

func printRecord(w io.Writer, r *api.TopicRecord) {
	say(w, "%d@%d  %s  key %s  %s\n", r.Partition, r.Offset, stamp(r.TimestampMS), cellText(&r.Key), r.Format)
	if f := r.Failure; f != nil {
		say(w, "  failed in %s: %s\n", orDash(f.Connector), lines(f.Reason, "  "))
	}
	if r.Error != "" {
		say(w, "  %s\n  %s\n", r.Error, cellText(&r.Raw))
	}
	for _, row := range r.Rows {
		if row.Op != "" {
			say(w, "  %s %s %s\n", row.Op, row.Table, row.SQL)
		}
		for _, f := range row.Fields {
			switch {
			case f.Changed:
				say(w, "    %s\t%s → %s\n", f.Name, cellText(f.Before), cellText(f.After))
			default:
				say(w, "    %s\t%s\n", f.Name, cellText(cmp.Or(f.After, f.Before)))
			}
		}
	}
}

// cellText writes a value on a line.
func cellText(c *api.Cell) string {
	switch {
	case c == nil:
		return "-"
	case c.Null:
		return "null"
	case c.Bytes > 0:
		return fmt.Sprintf("%s… (%d bytes)", c.Text, c.Bytes)
	}
	return c.Text
}

func topicFollowCommand(c *client) *cobra.Command {
	var since string
	cmd := &cobra.Command{
		Use: "follow TOPIC KEY", Short: "Follow a key through its pipeline, to the row in the target",
		Args:    cobra.ExactArgs(2),
		Long:    "Show the records of a key at each step of their pipeline, in the order of time: the topics\nbefore and after functions, dead letters, and the row in the tables of sql sinks. The times\ncome from the ledger.",
		Example: "  millrace topic follow shop.shop.customers 17",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := askNode(cmd); err != nil {
				return err
			}
			out, err := c.api().Follow(cmd.Context(), args[0], args[1], since)
			if err != nil {
				return err
			}
			return c.show(cmd, out, func(w io.Writer) { printTrail(w, out) })
		},
	}
	cmd.Flags().StringVar(&since, "since", "", "How far to look back, such as 2h. Empty: as far as the limits of time and size allow.")
	return cmd
}

func printTrail(w io.Writer, t *api.Trail) {
	for i := range t.Steps {
		s := &t.Steps[i]
		say(w, "%s  %s%s\n", stamp(s.AtUnixMS), s.Record.Topic, took(s))
		printRecord(w, &s.Record)
	}
	for _, r := range t.Rows {
		say(w, "%s  %s: %s\n", r.Connector, orDash(r.Table), rowState(&r))
		for _, f := range r.Fields {
			say(w, "    %s\t%s\n", f.Name, cellText(f.After))
		}
	}
	for _, h := range t.Hops {
		if h.Error != "" {
			say(w, "%s: %s\n", h.Topic, h.Error)
		} else if !h.Complete {
			say(w, "%s: searched back to %s\n", h.Topic, stamp(h.ReachedUnixMS))
		}
	}
	if len(t.Steps) == 0 && !slices.ContainsFunc(t.Rows, func(r api.TargetRow) bool { return len(r.Fields) > 0 }) {
		fmt.Fprintln(w, "no record of this key")
	}
}

func took(s *api.TrailStep) string {
	if s.TookMS == nil {
		return ""
	}
	return fmt.Sprintf("  after %d ms", *s.TookMS)
}

func rowState(r *api.TargetRow) string {
	switch {
	case r.Error != "":
		return r.Error
	case len(r.Fields) == 0:
		return "no such row"
	case r.Behind > 0:
		return fmt.Sprintf("the sink has not loaded %d records yet", r.Behind)
	}
	return "the current row"
}
