package cli

import (
	"cmp"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
)

func pipelineTraceCommand(c *client) *cobra.Command {
	var source string
	cmd := &cobra.Command{
		Use: "trace PIPELINE TABLE KEY", Short: "Show what has become of a row's changes in each target",
		Long: "Show a row's recent changes, and whether each target has got them, has filtered or rejected them, or " +
			"why they wait. KEY is the value of the table's key. Write a composite key as Millrace prints it, " +
			`such as "line=2, order_id=17". A comma in a value is \, and a backslash is \\.`,
		Args: cobra.ExactArgs(3),
		RunE: func(cmd *cobra.Command, args []string) error {
			trace, err := c.api().TraceRow(cmd.Context(), args[0], source, args[1], args[2])
			if err != nil {
				return err
			}
			return c.show(cmd, trace, func(w io.Writer) {
				for i, row := range trace.Rows {
					if i > 0 {
						say(w, "\n")
					}
					showTracedRow(w, row)
				}
			})
		},
	}
	cmd.Flags().StringVar(&source, "source", "", "Only the row of this source.")
	return cmd
}

func localTime(ms int64) string { return time.UnixMilli(ms).Format(time.DateTime) }

func showTracedRow(w io.Writer, row api.TracedRow) {
	presence := map[api.Presence]string{api.RowPresent: ": the row exists", api.RowAbsent: ": the row does not exist"}
	say(w, "%s %s in %s%s\n\nTARGET\tSTATE\tREASON\n", row.Table, row.Key, row.Source, presence[row.AtSource])
	for _, v := range row.Targets {
		say(w, "%s\t%s\t%s\n", v.Target, v.State, reasonOf(v))
	}
	for _, c := range row.Changes {
		what := c.Op
		if c.Origin != "log" {
			what = c.Origin
		} else if len(c.Columns) > 0 {
			what += " of " + strings.Join(c.Columns, ", ")
		}
		say(w, "\n%s %s\n", localTime(c.AtUnixMS), what)
		for _, v := range c.Targets {
			if v.Cause != api.CauseTargetTables {
				say(w, "  %s\t%s\t%s\n", v.Target, v.State, reasonOf(v))
			}
		}
	}
	if s := row.Search; s != nil {
		say(w, "\n%s\n", describeSearch(s))
	}
	for _, note := range row.Notes {
		say(w, "%s\n", note)
	}
}

func reasonOf(v api.Verdict) string {
	d := v.Delivery
	if d == nil {
		return v.Reason
	}
	return strings.TrimSpace(saying("%s (attempts: %d, last at %s)", v.Reason, d.Attempts, localTime(d.AtUnixMS)))
}

func describeSearch(s *api.TraceSearch) string {
	text := saying("Searched %d records in Kafka", s.Records)
	if s.SinceUnixMS > 0 {
		text += ", back to " + localTime(s.SinceUnixMS)
	}
	return text + map[api.SearchEnd]string{
		api.SearchedAll:       ". There are no earlier ones.",
		api.SearchedRetention: ". Kafka has deleted the earlier ones.",
		api.SearchedChanges:   ". The row may have earlier changes.",
		api.SearchedLimit:     ". The search has then reached its limit.",
	}[s.End]
}

func pipelineDeliveriesCommand(c *client) *cobra.Command {
	var limit int
	cmd := &cobra.Command{
		Use: "deliveries PIPELINE [TARGET]", Short: "List the recent deliveries to targets of events",
		Args: cobra.RangeArgs(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			list, err := c.api().Deliveries(cmd.Context(), args[0], cmp.Or(args[1:]...))
			if err != nil {
				return err
			}
			return c.show(cmd, list, func(w io.Writer) { showDeliveries(w, list.Targets, limit) })
		},
	}
	cmd.Flags().IntVar(&limit, "limit", 20, "The number of successes and of failures to print for each target.")
	return cmd
}

func showDeliveries(w io.Writer, targets []api.TargetDeliveries, limit int) {
	if len(targets) == 0 {
		say(w, "the pipeline has no target of events\n")
		return
	}
	if slices.ContainsFunc(targets, func(t api.TargetDeliveries) bool { return len(t.Deliveries) > 0 }) {
		say(w, "TIME\tTARGET\tTABLE\tKEY\tOUTCOME\tATTEMPTS\tANSWER\n")
	}
	for _, t := range targets {
		shown := map[bool]int{}
		for _, d := range t.Deliveries {
			isSuccess := d.Outcome == api.DeliveryAccepted || d.Outcome == api.DeliveryOmitted
			if shown[isSuccess] < limit {
				shown[isSuccess]++
				say(w, "%s\t%s\t%s\t%s\t%s\t%d\t%s\n", localTime(d.AtUnixMS), t.Target, d.Table, d.Key, d.Outcome,
					d.Attempts, d.Answer)
			}
		}
	}
	for _, t := range targets {
		if len(t.Deliveries) == 0 {
			say(w, "%s: no delivery since its task has started\n", t.Target)
		}
		for _, note := range append([]string{t.Trouble}, t.Notes...) {
			if note != "" {
				say(w, "%s: %s\n", t.Target, note)
			}
		}
	}
}
