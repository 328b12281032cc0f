package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify"
	"github.com/millrace/millrace/internal/verify/connectorcheck"
)

// tableFlags are what verify table was asked for.
type tableFlags struct {
	connectorcheck.Request
	follow  bool
	every   time.Duration
	brokers []string
}

func verifyTableCommand(c *client) *cobra.Command {
	f := &tableFlags{}
	cmd := &cobra.Command{
		Use: "table --source NAME --sink NAME [TABLE…]", Short: "Compare tables with their copies in another database",
		Long: `Compare tables of MySQL, MariaDB or PostgreSQL with their copies, while both change.
--source and --sink are connectors, or URLs: mysql://user:password@host:port/database,
postgres://user:password@host:port/database. A copy can also be in ClickHouse:
clickhouse://user:password@host:port/database, with ?ssl=false for a port without TLS.
For a connector, the command takes the database from its config and resolves references to
secrets on this machine. If a row differs, the command reads it again until the change has
had time to arrive. It takes no locks, and reads tables with a key in short statements. Exit
code: 0 only if all tables, columns and rows were compared and are equal, otherwise 1.

  millrace verify table --source shop --sink warehouse
  millrace verify table --source mysql://cdc@db/shop --sink postgres://loader@wh/copies \
    orders customers`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			cmd.SetContext(ctx)
			if len(f.Options.After) > 0 && f.follow {
				return fault.New(fault.Invalid, "--after continues one comparison and cannot be combined with --follow")
			}
			if o := f.Options; min(o.RowsPerSecond, o.ChunkRows, o.Most) < 0 || min(o.Settle, f.every) < 0 {
				return fault.New(fault.Invalid, "--rows-per-second, --chunk-rows, --most, --settle and --every cannot be negative")
			}
			cluster := connectorcheck.Cluster{
				API: connectorcheck.REST{Client: c.api()},
				Admin: func(context.Context) (*kafka.Admin, error) {
					_, a, err := c.kafka(cmd, f.brokers) //nolint:contextcheck // cmd has it
					return a, err
				},
				Remark: func(text string) { say(cmd.ErrOrStderr(), "%s\n", text) },
			}
			f.Tables = args
			work, err := cluster.Open(ctx, f.Request)
			if err != nil {
				return err
			}
			defer work.Close()
			if f.follow {
				return c.followTables(cmd, work, f.every)
			}
			reports, unfit, err := compareTables(cmd, work)
			return errors.Join(c.showTables(cmd, reports), unfit, err, verify.Verdict(reports))
		},
	}
	p := cmd.Flags()
	p.StringVar(&f.Source, "source", "", "Connector that reads the tables, or the URL of their database.")
	p.StringVar(&f.Sink, "sink", "", "Connector that writes the copies, or the URL of their database.")
	p.StringVar(&f.SinkTable, "sink-table", "", "Name of the copy. Empty: the one from the sink's config, or the source's name.")
	p.StringSliceVar(&f.Options.Key, "key-columns", nil, "Columns that identify a row. Empty: the primary key.")
	p.StringSliceVar(&f.Except, "except", nil, "Columns to ignore, for example because a function changes them.")
	p.IntVar(&f.Options.RowsPerSecond, "rows-per-second", 0, "Largest number of rows to compare per second. 0: no limit.")
	p.IntVar(&f.Options.ChunkRows, "chunk-rows", 0, "Number of rows that one statement reads. 0: 5000.")
	p.BoolVar(&f.Options.Exact, "exact", false, "Read and compare all values here, instead of checksums that the databases compute.")
	p.StringArrayVar(&f.Options.After, "after", nil, "Continue after this key, at which an earlier comparison was interrupted; repeat it for each key column.")
	p.IntVar(&f.Options.Most, "most", 0, "Largest number of differences in a table, after which its comparison stops. 0: 1000.")
	p.BoolVar(&f.Options.Hidden, "redact", false, "Show only names of columns, not their values. Keys are always shown.")
	p.DurationVar(&f.Options.Settle, "settle", 30*time.Second, "How long a row must differ before it counts as a difference, if the progress of the connectors is unknown.")
	p.BoolVar(&f.follow, "follow", false, "Start again after each comparison, until interrupted.")
	p.DurationVar(&f.every, "every", time.Minute, "With --follow: wait between two comparisons.")
	p.BoolVar(&f.Repair, "repair", false, "Repair differences: the source connector reads missing and changed rows again, and deletes rows that exist only in the copy, if the sink deletes rows and no other table or sink may write to the copy.")
	p.StringSliceVar(&f.brokers, "brokers", nil, "Kafka brokers, for the sink's progress. Empty: those of the cluster.")
	addFlags(p, config.KafkaClient())
	return cmd
}

// compareTables runs a comparison and shows its progress. It also returns the reports of a run that failed.
func compareTables(cmd *cobra.Command, work *connectorcheck.Comparison) (reports []*verify.Report, unfit, err error) {
	var far atomic.Value
	far.Store(func() string { return "" })
	tell := connectorcheck.Events{
		At: func(table string, rows func() int64) {
			far.Store(func() string { return saying("%s: %d rows compared", table, rows()) })
		},
		Report: func(r *verify.Report) { reports = append(reports, r) },
	}
	err = during(cmd, func() string { return far.Load().(func() string)() }, func() (err error) {
		unfit, err = work.Run(cmd.Context(), tell)
		return err
	})
	return reports, unfit, err
}

// followTables compares again and again, and shows what has come and gone.
func (c *client) followTables(cmd *cobra.Command, work *connectorcheck.Comparison, every time.Duration) error {
	before := map[string]bool{}
	verdict := errors.New("no comparison has finished")
	for {
		reports, unfit, err := compareTables(cmd, work)
		if err == nil || cmd.Context().Err() == nil { // an interrupted round leaves the last verdict
			verdict = errors.Join(unfit, err, verify.Verdict(reports))
		}
		if bad := errors.Join(unfit, err); bad != nil && cmd.Context().Err() == nil {
			say(cmd.ErrOrStderr(), "%s  %v\n", time.Now().Format(time.DateTime), bad) // a server may be away for long
		}
		if err == nil {
			if before, err = c.showRound(cmd, reports, before); err != nil {
				return err
			}
		}
		select {
		case <-cmd.Context().Done():
			return verdict
		case <-time.After(every):
		}
	}
}

// showRound prints a line for each table, and what was not there the last time; as JSON all of it.
func (c *client) showRound(cmd *cobra.Command, reports []*verify.Report, before map[string]bool) (now map[string]bool, err error) {
	now = map[string]bool{}
	w := cmd.OutOrStdout()
	for _, r := range reports {
		if !c.json {
			say(w, "%s  %s: %s\n", time.Now().Format(time.DateTime), r.Source, r.Summary)
		}
		for _, d := range r.Differences {
			if d.Repaired {
				continue
			}
			name := r.Source + ": " + d.Kind + " " + d.Name()
			now[name] = true
			if !before[name] && !c.json {
				say(w, "  new: %s  %s\n", d.Kind+" "+d.Name(), columnsOf(&d))
			}
		}
	}
	for name := range before {
		if !now[name] && !c.json {
			say(w, "  repaired: %s\n", name)
		}
	}
	if c.json {
		err = c.show(cmd, reports, nil)
	}
	return now, err
}

func columnsOf(d *verify.Difference) string {
	parts := make([]string, len(d.Columns))
	for i, p := range d.Columns {
		parts[i] = p.String()
	}
	return strings.Join(parts, ", ")
}

func (c *client) showTables(cmd *cobra.Command, reports []*verify.Report) error {
	if reports == nil {
		reports = []*verify.Report{}
	}
	return c.show(cmd, reports, func(w io.Writer) {
		for i, r := range reports {
			if i > 0 {
				fmt.Fprintln(w)
			}
			say(w, "%s → %s\n%s\n", r.Source, r.Copy, r.Summary)
			if len(r.NotCompared) > 0 {
				say(w, "not compared: columns %s\n", strings.Join(r.NotCompared, ", "))
			}
			if !r.Complete && len(r.UpTo) > 0 {
				fmt.Fprint(w, "continue with")
				for _, v := range r.UpTo {
					say(w, " --after '%s'", strings.ReplaceAll(v, "'", `'\''`))
				}
				fmt.Fprintln(w)
			}
			if len(r.Differences) > 0 {
				fmt.Fprintln(w, "\nWHAT\tKEY\tSOURCE → COPY")
			}
			for _, d := range r.Differences {
				what := d.Kind
				if d.Repaired {
					what += ", repaired"
				}
				say(w, "%s\t%s\t%s\n", what, d.Name(), orDash(columnsOf(&d)))
			}
		}
	})
}
