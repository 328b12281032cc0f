package cli

import (
	"cmp"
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

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

// followEvery is how often --follow asks for new lines.
const followEvery = time.Second

func logsCommand(c *client) *cobra.Command {
	var follow bool
	var task int32
	cmd := &cobra.Command{
		Use: "logs NAME", Short: "Show a connector's latest log lines from all nodes", Args: cobra.ExactArgs(1),
		Long: "Show a connector's latest log lines from all nodes. Each node keeps a few hundred lines in\nmemory since its start. For more detail, lower the log level:\nmillrace loggers set worker.NAME DEBUG --cluster.",
		RunE: func(cmd *cobra.Command, args []string) error {
			p := logPrinter{c: c, cmd: cmd, seen: map[logID]int64{}, ask: c.api().Logs}
			if cmd.Flags().Changed("task") {
				p.task = &task
			}
			return p.run(cmd.Context(), args[0], follow)
		},
	}
	cmd.Flags().BoolVarP(&follow, "follow", "F", false, "Follow new lines until interrupted.")
	cmd.Flags().Int32Var(&task, "task", 0, "Only lines of this task.")
	return cmd
}

func pipelineLogsCommand(c *client) *cobra.Command {
	var follow bool
	cmd := &cobra.Command{
		Use: "logs NAME", Short: "Show the latest log lines of a pipeline's sources, steps and targets",
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			p := logPrinter{c: c, cmd: cmd, seen: map[logID]int64{}, ask: c.api().Logs, isPipeline: true}
			return p.run(cmd.Context(), args[0], follow)
		},
	}
	cmd.Flags().BoolVarP(&follow, "follow", "F", false, "Follow new lines until interrupted.")
	return cmd
}

// logID identifies the log that one node keeps for a connector or function.
type logID struct{ node, name string }

// logLine is a line with its origin.
type logLine struct {
	api.LogLine
	// Part and Role name the source, step or target of a pipeline. Otherwise they are empty.
	Part string `json:"part,omitempty"`
	Role string `json:"role,omitempty"`
	log  logID
}

// logPrinter prints each line once.
type logPrinter struct {
	c    *client
	cmd  *cobra.Command
	task *int32
	ask  func(ctx context.Context, name string) (*api.Logs, error)
	// isPipeline means that the name is a pipeline's, and ask gets the names of its connectors.
	isPipeline bool
	// seen is the last line that was printed of each log.
	seen map[logID]int64
	// away are nodes that the user knows to be missing; waiting: the user knows that there is no answer.
	away    string
	waiting bool
}

// waits says once that there is no answer, and once that there is one again.
func (p *logPrinter) waits(err error) {
	switch {
	case err != nil && !p.waiting:
		say(p.cmd.ErrOrStderr(), "the node does not answer, trying again: %v\n", err)
	case err == nil && p.waiting:
		fmt.Fprintln(p.cmd.ErrOrStderr(), "the node answers again")
	}
	p.waiting = err != nil
}

// run prints what there is, and with follow goes on with what comes.
func (p *logPrinter) run(ctx context.Context, name string, follow bool) error {
	if err := p.print(ctx, name); err != nil || !follow {
		return err
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(followEvery):
		}
		// While the cluster elects a leader there is no answer; a connector that is gone has no more lines.
		err := p.print(ctx, name)
		if err != nil && fault.KindOf(err) == fault.NotFound {
			return err
		}
		p.waits(err)
	}
}

// fetch returns the lines in the order of their times, and the nodes that have not answered.
func (p *logPrinter) fetch(ctx context.Context, name string) (all []logLine, unreachable []string, err error) {
	members := []api.PipelineConnector{{Name: name}}
	if p.isPipeline {
		pipeline, err := p.c.api().Pipeline(ctx, name)
		if err != nil {
			return nil, nil, err
		}
		members = pipeline.Connectors
	}
	for _, m := range members {
		logs, err := p.ask(ctx, m.Name)
		if err != nil && p.isPipeline && fault.KindOf(err) == fault.NotFound { // a change has just replaced it
			continue
		}
		if err != nil {
			return nil, nil, err
		}
		for _, l := range logs.Lines {
			all = append(all, logLine{LogLine: l, Part: m.Part, Role: m.Role, log: logID{l.Node, m.Name}})
		}
		unreachable = append(unreachable, logs.Unreachable...)
	}
	slices.SortStableFunc(all, func(a, b logLine) int { return cmp.Compare(a.AtUnixMS, b.AtUnixMS) })
	slices.Sort(unreachable)
	return all, slices.Compact(unreachable), nil
}

func (p *logPrinter) print(ctx context.Context, name string) error {
	all, unreachable, err := p.fetch(ctx, name)
	if err != nil {
		return err
	}
	if away := strings.Join(unreachable, ", "); away != p.away {
		if away != "" {
			say(p.cmd.ErrOrStderr(), "some nodes do not answer, so their lines are missing: %s\n", away)
		}
		p.away = away
	}
	seen := maps.Clone(p.seen) // lines come in the order of their times, which is not quite that of their numbers
	for _, l := range all {
		if l.Seq <= seen[l.log] || p.task != nil && (l.Task == nil || *l.Task != *p.task) {
			continue
		}
		p.seen[l.log] = max(p.seen[l.log], l.Seq)
		if err := p.line(l); err != nil {
			return err
		}
	}
	return nil
}

func (p *logPrinter) line(l logLine) error {
	if p.c.json {
		return json.NewEncoder(p.cmd.OutOrStdout()).Encode(l)
	}
	writer := "-"
	switch {
	case l.Role == api.RoleStep:
		writer = l.Part + "/step"
	case l.Part != "":
		writer = l.Part
	case l.Task != nil:
		writer = strconv.Itoa(int(*l.Task))
	}
	_, err := io.WriteString(
		p.cmd.OutOrStdout(),
		saying("%s %-5s %s %s %s\n", time.UnixMilli(l.AtUnixMS).Format("15:04:05.000"), l.Level, l.Node, writer,
			lines(l.Text, "    ")),
	)
	return err
}
