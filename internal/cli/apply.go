package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/shell"
)

// step is what apply does with one connector or pipeline.
type step struct {
	Connector string                `json:"connector,omitempty"`
	Pipeline  string                `json:"pipeline,omitempty"`
	File      string                `json:"file,omitempty"`
	Action    string                `json:"action"` // create, change, unchanged, delete; for a pipeline also reload
	Changes   []api.KeyChange       `json:"changes"`
	Problems  []api.PipelineProblem `json:"problems,omitempty"`
	want      definition
	spec      api.PipelineSpec
	// plan is nil for a connector.
	plan *api.PipelinePlan
}

func (s step) subject() string { return cmp.Or(s.Connector, "pipeline "+s.Pipeline) }

func newApplyCommand(c *client) *cobra.Command {
	var path string
	var dry, prune, discards, keepSlots bool
	cmd := &cobra.Command{
		Use: "apply -f DIR|FILE", Short: "Make pipelines and connectors match files",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) > 0 {
				return fmt.Errorf("apply takes one file or directory, after -f: millrace apply -f %s", shell.Word(args[0]))
			}
			return nil
		},
		Long: "Create, change and delete pipelines and connectors so that they match files: *.yaml,\n*.json and *.properties, with one pipeline or connector in each file.\nThe command shows each changed key, without secrets. It validates all configs before it\nchanges the first one. initial_state only applies when a connector is created.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			steps, bad, err := c.planFiles(cmd.Context(), path, prune)
			if err != nil {
				return err
			}
			if len(bad) > 0 {
				return c.refuse(cmd.ErrOrStderr(), bad)
			}
			if err := c.show(cmd, steps, func(w io.Writer) { showPlan(w, steps) }); err != nil || dry {
				return err
			}
			return c.carryOut(cmd, steps, api.DiscardWaiting.If(discards), api.KeepSlots.If(keepSlots))
		},
	}
	cmd.Flags().StringVarP(&path, "file", "f", "", "Directory with files of pipelines and connectors, or one file.")
	cmd.Flags().BoolVar(&dry, "dry-run", false, "Only validate, and show what would change.")
	cmd.Flags().BoolVar(&prune, "prune", false, "Delete pipelines and connectors that have no file in the directory.")
	addDiscardFlag(cmd, &discards)
	cmd.Flags().BoolVar(&keepSlots, "keep-slots", false,
		"With --prune, keep the slots and publications of deleted pipelines.")
	_ = cmd.MarkFlagRequired("file")
	return cmd
}

// planFiles compares the files with the cluster, and returns the steps and all problems.
func (c *client) planFiles(ctx context.Context, path string, prune bool) ([]step, []problem, error) {
	list, err := listDefinitions(path, prune)
	if err != nil {
		return nil, nil, err
	}
	pipelineFiles, connectorFiles := splitFiles(list)
	defs, files, badFiles := readAll(connectorFiles)
	have, err := c.api().Expanded(ctx)
	if err != nil {
		return nil, nil, err
	}
	for _, d := range defs {
		if i := have[d.name].Info; i != nil {
			if err := whole(i); err != nil {
				return nil, nil, err
			}
		}
	}
	pipelines, badPipelines, err := c.planPipelines(ctx, pipelineFiles)
	if err == nil && prune {
		pipelines, err = c.prunePipelines(ctx, pipelines, have)
	}
	if err != nil {
		return nil, nil, err
	}
	steps := plan(defs, files, have, prune)
	badConfigs, err := c.check(ctx, steps)
	return append(steps, pipelines...), slices.Concat(badFiles, badConfigs, badPipelines), err
}

// listDefinitions returns the files that apply reads.
func listDefinitions(path string, prune bool) ([]string, error) {
	st, err := os.Stat(path)
	if err != nil {
		return nil, fault.New(fault.Invalid, "--file: %v", err)
	}
	list := []string{path}
	if st.IsDir() {
		list = nil
		for _, ext := range []string{"json", "yaml", "yml", "properties"} {
			more, err := filepath.Glob(filepath.Join(escapeGlob(path), "*."+ext))
			if err != nil {
				return nil, err
			}
			list = append(list, more...)
		}
		slices.Sort(list)
	} else if prune {
		return nil, fault.New(fault.Invalid, "--prune needs a directory: with one file it would delete every other connector")
	}
	if len(list) == 0 {
		return nil, fault.New(fault.Invalid, "%s has no .json, .yaml or .properties file", path)
	}
	return list, nil
}

// readAll reads the files of connectors, and returns the problems of all of them.
func readAll(list []string) (defs []definition, files []string, bad []problem) {
	owner := map[string]string{}
	for _, file := range list {
		d, err := readDefinition(nil, file, nil)
		switch {
		case err != nil:
			bad = append(bad, problem{File: file, Key: "file", Message: err.Error()})
		case d.name == "":
			bad = append(bad, problem{File: file, Key: "name", Message: "The key is missing."})
		case d.config["name"] != "" && d.config["name"] != d.name:
			bad = append(bad, problem{File: file, Key: "name", Message: fmt.Sprintf("%s and the config's %s differ.", d.name, d.config["name"])})
		case owner[d.name] != "":
			bad = append(bad, problem{
				File: file, Key: "name",
				Message: fmt.Sprintf("%s already has connector %s.", owner[d.name], d.name),
			})
		case d.state != "" && !slices.Contains([]string{"RUNNING", "PAUSED", "STOPPED"}, d.state):
			bad = append(bad, problem{
				File: file, Key: "initial_state",
				Message: fmt.Sprintf("%q is not RUNNING, PAUSED or STOPPED.", d.state),
			})
		default:
			owner[d.name] = file
			defs, files = append(defs, d), append(files, file)
		}
	}
	return defs, files, bad
}

// escapeGlob has a directory's name taken as it is.
func escapeGlob(dir string) string {
	var out []rune
	for _, r := range dir {
		switch r {
		case '*', '?', '[', '\\':
			out = append(out, '\\')
		}
		out = append(out, r)
	}
	return string(out)
}

// plan compares files with the cluster. Deletes come last.
func plan(defs []definition, files []string, have map[string]api.Expanded, prune bool) []step {
	steps := []step{}
	named := map[string]bool{}
	for i, d := range defs {
		named[d.name] = true
		s := step{Connector: d.name, File: files[i], Action: "create", want: d}
		after := withName(d.config, d.name)
		if e, ok := have[d.name]; ok && e.Info != nil {
			s.Changes = config.Diff(withName(e.Info.Config, d.name), after)
			s.Action = "change"
			if len(s.Changes) == 0 {
				s.Action = "unchanged"
			}
		} else {
			s.Changes = config.Diff(nil, after)
		}
		steps = append(steps, s)
	}
	slices.SortFunc(steps, func(a, b step) int { return cmp.Compare(a.Connector, b.Connector) })
	if prune {
		for _, name := range slices.Sorted(maps.Keys(have)) {
			if !named[name] {
				steps = append(steps, step{Connector: name, Action: "delete", Changes: []api.KeyChange{}})
			}
		}
	}
	return steps
}

// check asks the cluster what is wrong with the configs that are new. Each may wait for its database, so several are asked at a time.
func (c *client) check(ctx context.Context, steps []step) ([]problem, error) {
	lists := make([][]problem, len(steps))
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(8)
	for i, s := range steps {
		if s.Action != "create" && s.Action != "change" {
			continue
		}
		g.Go(func() (err error) {
			lists[i], err = c.problems(ctx, s.Connector, s.want.config)
			for j := range lists[i] {
				lists[i][j].File = s.File
			}
			return err
		})
	}
	if err := g.Wait(); err != nil {
		return nil, err
	}
	return slices.Concat(lists...), nil
}

func showPlan(w io.Writer, steps []step) {
	count := map[string]int{}
	for _, s := range steps {
		count[s.Action]++
		say(w, "%s %s\n", s.Action, s.subject())
		if showChanges(w, s.Changes); s.plan != nil {
			showLoads(w, s.plan)
			showPlannedCalls(w, s.plan.Calls)
		}
		for _, severity := range []string{api.SeverityError, api.SeverityWarning, api.SeverityNote} {
			showPipelineProblems(w, foldNotes(withSeverity(withoutRoutine(s.Problems), severity)))
		}
	}
	say(
		w, "%d to create, %d to change, %d to delete, %d unchanged\n", count["create"], count["change"]+count[api.PlanReload],
		count["delete"], count["unchanged"],
	)
}

// carryOut does what the plan says and tells each step on the error output. It goes on after a failure: the others do not depend on it,
// and a second run does what is left.
func (c *client) carryOut(cmd *cobra.Command, steps []step, discards, keepsSlots api.PipelineOption) error {
	var failed []error
	for _, s := range steps {
		var err error
		switch {
		case s.Action == "unchanged":
			continue
		case s.Pipeline != "":
			err = c.applyPipeline(cmd, s, discards, keepsSlots)
		case s.Action == "create":
			_, err = c.api().CreateIn(cmd.Context(), s.want.state, s.Connector, s.want.config)
		case s.Action == "change":
			_, err = c.api().PutConfig(cmd.Context(), s.Connector, s.want.config)
		case s.Action == "delete":
			err = c.deleteConnector(cmd, s.Connector)
		}
		if err != nil {
			failed = append(failed, fmt.Errorf("%s %s: %w", s.Action, s.subject(), err))
			continue
		}
		say(cmd.ErrOrStderr(), "%s: %s done\n", s.subject(), s.Action)
	}
	return errors.Join(failed...)
}
