package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/fault"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/verify"
)

// tableFlags are what verify table was asked for.
type tableFlags struct {
	source, sink, sinkTable string
	except                  []string
	follow, repair          bool
	every                   time.Duration
	brokers                 []string
	o                       verify.Options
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
had time to arrive. It sends both databases only short statements without locks. Exit code:
1 if there are differences; the command lists them.

  millrace verify table --source shop --sink warehouse
  millrace verify table --source mysql://cdc@db/shop --sink postgres://loader@wh/copies \
    orders customers`,
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			cmd.SetContext(ctx)
			pairs, closeAll, err := (&pairing{
				api: c.api(),
				admin: func(context.Context) (*kafka.Admin, error) {
					_, a, err := c.kafka(cmd, f.brokers) //nolint:contextcheck // cmd has it
					return a, err
				},
				warn: func(format string, args ...any) { say(cmd.ErrOrStderr(), format, args...) },
			}).tablePairs(ctx, f, args)
			if err != nil {
				return err
			}
			defer closeAll()
			if len(f.o.After) > 0 && (len(pairs) > 1 || f.follow) { // rows before it would pass for equal
				return fault.New(fault.Invalid, "--after is a key of one table: name that table, leave out --follow, and compare the other tables separately")
			}
			if f.follow {
				return c.followTables(cmd, f, pairs)
			}
			reports, unfit, err := c.compareTables(cmd, f, pairs)
			return errors.Join(c.showTables(cmd, reports), unfit, err, differing(reports))
		},
	}
	p := cmd.Flags()
	p.StringVar(&f.source, "source", "", "Connector that reads the tables, or the URL of their database.")
	p.StringVar(&f.sink, "sink", "", "Connector that writes the copies, or the URL of their database.")
	p.StringVar(&f.sinkTable, "sink-table", "", "Name of the copy. Empty: the one from the sink's config, or the source's name.")
	p.StringSliceVar(&f.o.Key, "key-columns", nil, "Columns that identify a row. Empty: the primary key.")
	p.StringSliceVar(&f.except, "except", nil, "Columns to ignore, for example because a function changes them.")
	p.IntVar(&f.o.RowsPerSecond, "rows-per-second", 0, "Largest number of rows to compare per second. 0: no limit.")
	p.IntVar(&f.o.ChunkRows, "chunk-rows", 0, "Number of rows that one statement reads. 0: 5000.")
	p.BoolVar(&f.o.Exact, "exact", false, "Read and compare all values here, instead of checksums that the databases compute.")
	p.StringArrayVar(&f.o.After, "after", nil, "Continue after this key, at which an earlier comparison was interrupted; repeat it for each key column.")
	p.IntVar(&f.o.Most, "most", 0, "Largest number of differences in a table, after which its comparison stops. 0: 1000.")
	p.BoolVar(&f.o.Hidden, "redact", false, "Show only names of columns, not their values. Keys are always shown.")
	p.DurationVar(&f.o.Settle, "settle", 30*time.Second, "How long a row must differ before it counts as a difference, if the progress of the connectors is unknown.")
	p.BoolVar(&f.follow, "follow", false, "Start again after each comparison, until interrupted.")
	p.DurationVar(&f.every, "every", time.Minute, "With --follow: wait between two comparisons.")
	p.BoolVar(&f.repair, "repair", false, "Repair differences: the source connector reads missing and changed rows again, and deletes rows that exist only in the copy, if the sink deletes rows and no other table writes to the copy.")
	p.StringSliceVar(&f.brokers, "brokers", nil, "Kafka brokers, for the sink's progress. Empty: those of the cluster.")
	addFlags(p, config.KafkaClient())
	return cmd
}

// comparison prepares to compare a pair.
func (f *tableFlags) comparison(p *tablePair) *verify.Comparison {
	o := f.o
	o.Source, o.Copy, o.ZeroNull, o.Mark = p.source, p.copy, p.zeroNull, p.mark
	o.Skip = func(column string) bool {
		return slices.ContainsFunc(f.except, func(s string) bool { return strings.EqualFold(s, column) }) ||
			p.captures != nil && !p.captures(column)
	}
	return verify.New(o)
}

// compareTables compares one table after the other. Reports are there also where it fails. unfit lists
// tables that cannot be compared, which do not keep it from the others.
func (c *client) compareTables(cmd *cobra.Command, f *tableFlags, pairs []*tablePair) (
	reports []*verify.Report, unfit, err error,
) {
	for _, p := range pairs {
		work := f.comparison(p)
		far := func() string { return fmt.Sprintf("%s: %d rows compared", p.source.Table, work.Progress()) }
		var r *verify.Report
		err := during(cmd, far, func() (err error) {
			if r, err = work.Run(cmd.Context()); err == nil && f.repair {
				err = work.Repair(cmd.Context(), p.ask, p.keeps)
			}
			return err
		})
		if r.Rows > 0 || err == nil {
			reports = append(reports, r)
		}
		if err != nil && !errors.As(err, new(*verify.TableError)) {
			return reports, unfit, err
		}
		unfit = errors.Join(unfit, err)
	}
	return reports, unfit, nil
}

// followTables compares again and again, and shows what has come and gone.
func (c *client) followTables(cmd *cobra.Command, f *tableFlags, pairs []*tablePair) error {
	before := map[string]bool{}
	for {
		reports, unfit, err := c.compareTables(cmd, f, pairs)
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
			if len(before) > 0 {
				return fmt.Errorf("%d rows differ", len(before))
			}
			return nil
		case <-time.After(f.every):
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

// differing is the error that sets the exit code.
func differing(reports []*verify.Report) error {
	var rows, tables int
	for _, r := range reports {
		if !r.Complete && len(r.Differences) > 0 && r.Left() == 0 {
			return fmt.Errorf("%s: the command has repaired the differences that it found, but the comparison did not finish: run the command again", r.Source)
		}
		if r.Pending > 0 && r.Left() == 0 {
			return fmt.Errorf("%d rows could not be compared", r.Pending)
		}
		if n := r.Left(); n > 0 {
			rows += n
			tables++
		}
	}
	switch {
	case rows == 0:
		return nil
	case tables == 1:
		return fmt.Errorf("%d rows differ", rows)
	}
	return fmt.Errorf("%d rows of %d tables differ", rows, tables)
}

var errNoTables = fault.New(fault.Invalid, "set both --source and --sink, each to the name of a connector or to a URL")
