package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
)

func newConnectorCommand(c *client) *cobra.Command {
	cmd := &cobra.Command{Use: "connector", Short: "Manage connectors", Aliases: []string{"connectors"}}
	simple := func(use, short string, do func(context.Context, *api.Client, string) error, done string) *cobra.Command {
		return &cobra.Command{Use: use + " NAME", Short: short, Args: cobra.ExactArgs(1), RunE: func(cmd *cobra.Command, args []string) error {
			if err := do(cmd.Context(), c.api(), args[0]); err != nil {
				return err
			}
			return c.show(cmd, map[string]string{"connector": args[0], "result": done},
				func(w io.Writer) { say(w, "%s %s\n", args[0], done) })
		}}
	}
	cmd.AddCommand(
		createCommand(c), listCommand(c), statusCommand(c), validateCommand(c), previewCommand(c), pluginsCommand(c),
		restartCommand(c),
		skipCommand(c), eventsCommand(c), logsCommand(c), auditCommand(c), signalCommand(c), snapshotCommand(c),
		editCommand(c), diffCommand(c), offsetsCommand(c), connectorNewCommand(c), connectorTestCommand(c),
		&cobra.Command{Use: "get NAME", Short: "Print a connector's config as JSON", Args: cobra.ExactArgs(1), RunE: func(cmd *cobra.Command, args []string) error {
			i, err := c.api().Get(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			b, err := json.MarshalIndent(i.Config, "", "  ")
			fmt.Fprintln(cmd.OutOrStdout(), string(b))
			return err
		}},
		simple("pause", "Pause a connector; its tasks stay on their workers", func(ctx context.Context, a *api.Client, n string) error { return a.Pause(ctx, n) }, "pausing"),
		simple("resume", "Resume a paused or stopped connector", func(ctx context.Context, a *api.Client, n string) error { return a.Resume(ctx, n) }, "resuming"),
		simple("stop", "Stop a connector; its tasks end", func(ctx context.Context, a *api.Client, n string) error { return a.Stop(ctx, n) }, "stopped"),
		deleteCommand(c),
	)
	completeNames(c, cmd)
	return cmd
}

func deleteCommand(c *client) *cobra.Command {
	return &cobra.Command{
		Use: "delete NAME", Short: "Delete a connector; its topics and offsets stay", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := c.deleteConnector(cmd, args[0]); err != nil {
				return err
			}
			return c.show(cmd, map[string]string{"connector": args[0], "result": "deleted"},
				func(w io.Writer) { say(w, "%s deleted\n", args[0]) })
		},
	}
}

// deleteConnector deletes one, and tells on the error output what of it stays elsewhere.
func (c *client) deleteConnector(cmd *cobra.Command, name string) error {
	i, known := c.api().Get(cmd.Context(), name)
	if err := c.api().Delete(cmd.Context(), name); err != nil || known != nil {
		return err
	}
	if p, ok := connectors.Lookup(i.Config["connector.class"]); ok && p.Leaves != nil {
		for _, d := range p.Leaves(i.Config) {
			say(cmd.ErrOrStderr(), "%s\n  %s\n", d.Message, d.Fix)
		}
	}
	return nil
}

func createCommand(c *client) *cobra.Command {
	var file string
	var update bool
	var wait time.Duration
	cmd := &cobra.Command{
		Use: "create [NAME] [key=value…]", Short: "Create a connector and wait until its tasks run",
		Example: "  millrace connector create -f shop.json\n  millrace connector create archive connector.class=file topics=orders file.path=/srv/archive",
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := readDefinition(cmd.InOrStdin(), file, args)
			if err != nil {
				return err
			}
			if d.name == "" {
				return fault.New(fault.Invalid, "the connector needs a name: as first argument, or in the file")
			}
			var old uint64
			if update {
				old = c.replaced(cmd.Context(), d)
				_, err = c.api().PutConfig(cmd.Context(), d.name, d.config)
			} else {
				_, err = c.api().CreateIn(cmd.Context(), d.state, d.name, d.config)
			}
			if fault.KindOf(err) == fault.Invalid { // each problem with its key, as validate shows it
				if list, again := c.problems(cmd.Context(), d.name, d.config); again == nil && len(list) > 0 {
					return c.refuse(cmd.ErrOrStderr(), list)
				}
			}
			if err != nil {
				return err
			}
			return c.awaitRunning(cmd, d.name, old, wait)
		},
	}
	cmd.Flags().StringVarP(&file, "file", "f", "", fileHelp)
	cmd.Flags().BoolVar(&update, "update", false, "Replace the config if the connector exists.")
	cmd.Flags().DurationVar(&wait, "wait", 10*time.Second, "How long to wait until its tasks run; 0: do not wait.")
	return cmd
}

// replaced returns the last epoch of the tasks that a changed config will end: what becomes of it only later ones tell. 0: it changes nothing.
func (c *client) replaced(ctx context.Context, d definition) uint64 {
	i, err := c.api().Get(ctx, d.name)
	if err != nil || maps.Equal(i.Config, withName(d.config, d.name)) {
		return 0
	}
	return slices.Max(append(c.epochs(ctx, d.name), 0))
}

func (c *client) epochs(ctx context.Context, name string) (out []uint64) {
	if p, err := c.api().Progress(ctx, name); err == nil {
		for _, t := range p.Tasks {
			out = append(out, t.Epoch)
		}
	}
	return out
}

// awaitRunning waits until all tasks run that come after an epoch, and shows why one does not.
func (c *client) awaitRunning(cmd *cobra.Command, name string, old uint64, limit time.Duration) error {
	deadline := time.Now().Add(limit)
	var s *api.ConnectorStatus
	for {
		var err error
		if s, err = c.api().Status(cmd.Context(), name); err != nil {
			return err
		}
		if old > 0 && s.Connector.State == "RUNNING" {
			if now := c.epochs(cmd.Context(), name); len(now) == 0 || slices.Min(now) <= old {
				if time.Now().After(deadline) {
					break
				}
				time.Sleep(20 * time.Millisecond)
				continue
			}
			old = 0 // the status is of those before, and is asked for again
			continue
		}
		up := s.Connector.State == "RUNNING" && len(s.Tasks) > 0
		for _, t := range s.Tasks {
			up = up && t.State == "RUNNING"
			if t.State == "FAILED" {
				return fault.New(fault.Unavailable, "connector %s was created, but its task %d fails: %s", name, t.ID,
					strings.TrimSpace(t.Trace))
			}
		}
		if s.Connector.State == "FAILED" {
			return fault.New(fault.Unavailable, "connector %s was created, but it fails: %s", name,
				strings.TrimSpace(s.Connector.Trace))
		}
		if up || s.Connector.State == "PAUSED" || s.Connector.State == "STOPPED" {
			if p, err := c.api().Progress(cmd.Context(), name); err == nil {
				showNotices(cmd.ErrOrStderr(), p)
			}
			return c.showStatus(cmd, s)
		}
		if time.Now().After(deadline) {
			break
		}
		time.Sleep(20 * time.Millisecond)
	}
	if err := c.showStatus(cmd, s); err != nil || limit == 0 {
		return err
	}
	return fault.New(fault.Unavailable, "connector %s is stored, but does not run after %v: see millrace connector "+
		"status %s", name, limit, shell.Word(name))
}

func listCommand(c *client) *cobra.Command {
	return &cobra.Command{Use: "list", Short: "List connectors", Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error {
		all, err := c.api().Expanded(cmd.Context())
		if err != nil {
			return err
		}
		problems, _ := c.healthOf(cmd.Context(), "") // Kafka Connect has none
		return c.show(cmd, all, func(w io.Writer) {
			fmt.Fprintln(w, "NAME\tTYPE\tCLASS\tSTATE\tTASKS")
			for _, name := range slices.Sorted(maps.Keys(all)) {
				e := all[name]
				if e.Status == nil || e.Info == nil {
					continue
				}
				say(w, "%s\t%s\t%s\t%s\t%s\n", name, kindOf(e.Info), e.Info.Config["connector.class"], e.Status.Connector.State,
					tasksOf(e.Status)+warningsOf(problems, name))
			}
		})
	}}
}

// kindOf returns source, transform or sink. Kafka Connect's API reports a transform as a sink.
func kindOf(info *api.ConnectorInfo) string {
	if p, ok := connectors.Lookup(info.Config["connector.class"]); ok && p.Kind == connectors.KindTransform {
		return "transform"
	}
	return info.Type
}

// tasksOf counts the tasks that run, and those that have failed.
func tasksOf(s *api.ConnectorStatus) string {
	count := map[string]int{}
	for _, t := range s.Tasks {
		count[t.State]++
	}
	out := fmt.Sprintf("%d/%d running", count["RUNNING"], len(s.Tasks))
	if n := count["FAILED"]; n > 0 {
		out += fmt.Sprintf(", %d FAILED", n)
	}
	return out
}

func statusCommand(c *client) *cobra.Command {
	return &cobra.Command{Use: "status NAME", Short: "Show a connector's state, progress and errors", Args: cobra.ExactArgs(1), RunE: func(cmd *cobra.Command, args []string) error {
		s, err := c.api().Status(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		if c.json {
			return c.showStatus(cmd, s)
		}
		p, err := c.api().Progress(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		problems, err := c.healthOf(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		return c.show(cmd, p, func(w io.Writer) {
			say(w, "%s\t%s\t%s on %s\n", p.Name, p.Type, s.Connector.State, orDash(s.Connector.WorkerID))
			if s.Connector.Trace != "" {
				say(w, "  %s\n", fault.Gist(s.Connector.Trace))
			}
			showDataProblems(w, problems, p)
			showNotices(w, p)
			fmt.Fprintln(w, "TASK\tSTATE\tWORKER\tRECORDS\tRATE/S\tLAG\tDETAIL")
			for _, t := range p.Tasks {
				say(w, "%d\t%s\t%s\t%d\t%.0f\t%s\t%s\n", t.ID, shownState(t), orDash(t.Worker), t.RecordsOut,
					t.RecordsPerSecond, lag(t), details(t.Detail))
			}
			for _, t := range p.Tasks {
				if shownState(t) == "STALLED" {
					say(w, "task %d: stalled for %v, waiting for %s; last record %s\n", t.ID, since(t.Stalled.SinceUnixMS),
						t.Stalled.WaitsFor, ago(t.Stalled.LastRecordUnixMS))
				}
				if t.Retrying != "" {
					say(w, "task %d: retrying: %s\n", t.ID, fault.Gist(t.Retrying))
				}
				if t.Error != "" {
					say(w, "task %d: %s\n", t.ID, lines(t.Error, "  "))
					switch {
					case t.State != "FAILED":
					case t.RetryAtUnixMS > 0:
						say(w, "  next attempt in %v (failed %s)\n",
							max(0, time.Until(time.UnixMilli(t.RetryAtUnixMS))).Round(100*time.Millisecond),
							times(t.Attempts, t.MaxAttempts))
					default:
						say(w, "  no automatic restart: fix the cause, then run millrace connector restart %s\n", shell.Word(p.Name))
						if _, ok := t.FailedRecord(); ok {
							say(w, "  or skip this record: millrace connector skip %s\n", shell.Word(p.Name))
						}
					}
				}
			}
		})
	}}
}

// notice is the detail of a task with what somebody should know though it works.
const notice = "notice"

// showNotices writes what somebody should know though nothing has failed.
func showNotices(w io.Writer, p *api.Progress) {
	for _, text := range p.Notices {
		say(w, "note: %s\n", text)
	}
	said := map[string]bool{}
	for _, t := range p.Tasks {
		if text := t.Detail[notice]; text != "" && !said[text] {
			said[text] = true
			say(w, "note of task %d: %s\n", t.ID, text)
		}
	}
}

// shownState is Connect's state, or that the task does not move.
func shownState(t api.TaskProgress) string {
	if t.Stalled != nil && t.State == "RUNNING" {
		return "STALLED"
	}
	return t.State
}

func since(ms int64) time.Duration { return max(0, time.Since(time.UnixMilli(ms))).Round(time.Second) }

func ago(ms int64) string {
	if ms == 0 {
		return "none yet"
	}
	return since(ms).String() + " ago"
}

// times is "2 of 5 times", or "2 times" without a limit.
func times(n, limit int32) string {
	if limit == 0 {
		return fmt.Sprintf("%d times", n)
	}
	return fmt.Sprintf("%d of %d times", n, limit)
}

func eventsCommand(c *client) *cobra.Command {
	return &cobra.Command{Use: "events NAME", Short: "Show the events of a connector's tasks: failures, stalls, moves", Args: cobra.ExactArgs(1), RunE: func(cmd *cobra.Command, args []string) error {
		e, err := c.api().Events(cmd.Context(), args[0])
		if err != nil {
			return err
		}
		return c.show(cmd, e, func(w io.Writer) {
			fmt.Fprintln(w, "TIME\tTASK\tWORKER\tEVENT\tDETAIL")
			for _, x := range e.Events {
				task := "-"
				if x.Task != nil {
					task = strconv.Itoa(int(*x.Task))
				}
				detail := x.Detail
				if x.Attempt > 0 {
					detail = strings.TrimSpace("failed " + times(x.Attempt, x.MaxAttempts) + "; " + detail)
				}
				say(w, "%s\t%s\t%s\t%s\t%s\n", time.UnixMilli(x.AtUnixMS).Format("15:04:05.000"), task, orDash(x.Worker), x.Event, strings.TrimSuffix(detail, "; "))
			}
		})
	}}
}

func orDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// lag is how many records there are still to do, or how old the newest one is that was done: sources can't count what
// they have not read.
func lag(t api.TaskProgress) string {
	switch {
	case t.LagRecords >= 0:
		return strconv.FormatInt(t.LagRecords, 10)
	case t.LagMS > 0:
		return (time.Duration(t.LagMS) * time.Millisecond).Round(time.Second / 10).String()
	}
	return "-"
}

func details(d map[string]string) string {
	var parts []string
	for _, k := range slices.Sorted(maps.Keys(d)) {
		if k != notice {
			parts = append(parts, k+"="+d[k])
		}
	}
	return strings.Join(parts, " ")
}

func (c *client) showStatus(cmd *cobra.Command, s *api.ConnectorStatus) error {
	return c.show(cmd, s, func(w io.Writer) {
		say(w, "%s\t%s\t%s\n", s.Name, s.Type, s.Connector.State)
		for _, t := range s.Tasks {
			say(w, "  task %d\t%s\t%s\t%s\n", t.ID, t.State, t.WorkerID, fault.Gist(t.Trace))
		}
	})
}

func pluginsCommand(c *client) *cobra.Command {
	return &cobra.Command{Use: "plugins", Short: "List connector classes", Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error {
		list, err := c.api().Plugins(cmd.Context())
		if err != nil {
			return err
		}
		return c.show(cmd, list, func(w io.Writer) {
			fmt.Fprintln(w, "CLASS\tTYPE\tVERSION")
			for _, p := range list {
				say(w, "%s\t%s\t%s\n", p.Class, p.Type, p.Version)
			}
		})
	}}
}

func signalCommand(c *client) *cobra.Command {
	var data string
	cmd := &cobra.Command{
		Use: "signal NAME TYPE", Short: "Send a signal to a connector's tasks",
		Long: "Send a signal to a connector's tasks. The database sources take execute-snapshot,\nstop-snapshot, pause-snapshot, resume-snapshot and log, with the same data as Debezium.\nMongoDB takes only execute-snapshot.",
		Args: cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if data != "" && !json.Valid([]byte(data)) {
				return fault.New(fault.Invalid, "--data is not JSON: %s", data)
			}
			return sendSignal(cmd, c, args[0], args[1], []byte(data))
		},
	}
	cmd.Flags().StringVar(&data, "data", "", "Data of the signal, as a JSON object.")
	return cmd
}

// snapshotCommand is the signal that people send most, without JSON.
func snapshotCommand(c *client) *cobra.Command {
	var where string
	cmd := &cobra.Command{
		Use: "snapshot NAME TABLE...", Short: "Read captured tables again, while the connector still streams changes",
		Args: cobra.MinimumNArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			in := map[string]any{"data-collections": args[1:]}
			if where != "" {
				var conditions []map[string]string
				for _, table := range args[1:] {
					conditions = append(conditions, map[string]string{"data-collection": table, "filter": where})
				}
				in["additional-conditions"] = conditions
			}
			b, err := json.Marshal(in)
			if err != nil {
				return err
			}
			return sendSignal(cmd, c, args[0], "execute-snapshot", b)
		},
	}
	cmd.Flags().StringVar(&where, "where", "", "SQL condition that selects the rows to read.")
	return cmd
}

func sendSignal(cmd *cobra.Command, c *client, name, kind string, data []byte) error {
	if err := c.api().Signal(cmd.Context(), name, api.Signal{Type: kind, Data: data}); err != nil {
		return err
	}
	return c.show(cmd, map[string]string{"connector": name, "result": "accepted"},
		func(w io.Writer) { say(w, "%s has received the signal %s\n", name, kind) })
}
