package cli

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/dustin/go-humanize"
	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	pipelinefile "github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/planning"
)

// specFlags define a pipeline on the command line.
type specFlags struct {
	file, shape, purpose       string
	from, to, tables, exclude  []string
	functions, types, takeOver []string
	replace, adopt             bool
	// text is the content of the file, after spec has read it.
	text []byte
}

func (f *specFlags) add(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVarP(&f.file, "file", "f", "", "Pipeline file in YAML or JSON, instead of the other flags; - reads standard input.")
	systems := pipelinefile.Systems()
	flags.StringArrayVar(&f.from, "from", nil, "URL of the source: "+schemesOf(systems.Sources)+". Can be repeated.")
	flags.StringArrayVar(&f.to, "to", nil, "URL of the target: "+schemesOf(systems.Targets)+". Can be repeated.")
	flags.StringArrayVar(&f.functions, "function", nil, "Deployed function that changes the rows, as NAME or "+
		"NAME=TABLE,TABLE. Can be repeated. Without --to, the last one is the target.")
	cmd.Long = cmp.Or(cmd.Long, cmd.Short+".") + "\n\n" + describeSystems(systems)
	flags.StringSliceVar(&f.tables, "tables", nil, "Tables to copy, as table or schema.table; * matches any text. Default: all.")
	flags.StringSliceVar(&f.exclude, "exclude", nil, "Tables to leave out.")
	flags.StringVar(&f.shape, "shape", "", "Shape of the copies: mirror (the default), soft-delete or history.")
	flags.StringVar(&f.purpose, "for", "",
		"Purpose of the copies: application lets the source's application run on a SQL database, and analytics makes "+
			"plain queries right in ClickHouse, Iceberg, Parquet files and search.")
	flags.StringArrayVar(&f.types, "type", nil, "Type of columns in the target, as TABLE.COLUMN=TYPE or "+
		"SOURCE_TYPE=TYPE; * matches any text in names. Can be repeated.")
	flags.BoolVar(&f.replace, "replace", false, "Replace the rows of target tables that Millrace has not written. Otherwise such tables are an error.")
	flags.BoolVar(&f.adopt, "adopt", false,
		"Keep the rows of target tables that were filled from a backup, and write only the differences.")
	flags.StringSliceVar(&f.takeOver, "take-over", nil,
		"Tokens that let the pipeline overwrite tables of another pipeline or of an application. The plan names them.")
	cmd.MarkFlagsMutuallyExclusive("replace", "adopt")
	for _, name := range []string{
		"from", "to", "function", "tables", "exclude", "shape", "for", "type", "replace", "adopt", "take-over",
	} {
		cmd.MarkFlagsMutuallyExclusive("file", name)
	}
}

func schemesOf(systems []api.PipelineSystem) string {
	var schemes []string
	for _, s := range systems {
		schemes = append(schemes, s.Scheme+"://")
		if slices.Contains(s.Aliases, "file") { // users cannot guess it from s3://
			schemes = append(schemes, "file://")
		}
	}
	return strings.Join(schemes, ", ")
}

// describeSystems returns the help on the URLs of all sources and targets.
func describeSystems(systems *api.PipelineSystems) string {
	var b strings.Builder
	for i, list := range [][]api.PipelineSystem{systems.Sources, systems.Targets} {
		say(&b, "\n%s\n\n", []string{"Sources:", "Targets:"}[i])
		for _, s := range list {
			say(&b, "    %s: %s\n        %s\n", s.Label, s.Example, s.Help)
		}
	}
	return strings.TrimSpace(b.String())
}

func (f *specFlags) spec(stdin io.Reader, args []string) (spec api.PipelineSpec, err error) {
	if f.file != "" {
		spec, f.text, err = readPipeline(stdin, f.file)
		if len(args) > 0 {
			spec.Name = args[0]
		}
		return spec, err
	}
	if len(args) == 0 || len(f.from) == 0 || len(f.to)+len(f.functions) == 0 {
		return spec, fault.New(fault.Invalid, "give NAME with --from URL and --to URL or --function NAME, or give --file")
	}
	spec = f.build(args[0])
	if err := pipelinefile.Validate(spec); err != nil {
		flags := strings.NewReplacer("sources[0].url", "--from", "targets[0].url", "--to", "targets[0].shape", "--shape",
			"targets[0].function", "--function", "steps[0]", "--function", "targets[0].for", "--for",
			"targets[0].types.", "--type ", "targets[0].types", "--type")
		return spec, fault.New(fault.Invalid, "%s", flags.Replace(err.Error()))
	}
	return spec, nil
}

func (f *specFlags) build(pipelineName string) api.PipelineSpec {
	spec := api.PipelineSpec{Name: pipelineName, Tables: f.tables, Exclude: f.exclude}
	name := func(role string, i int) string {
		if i == 0 {
			return ""
		}
		return fmt.Sprint(role, i+1)
	}
	for i, url := range f.from {
		spec.Sources = append(spec.Sources, api.PipelineSource{Name: name(api.RoleSource, i), URL: url})
	}
	for i, url := range f.to {
		spec.Targets = append(spec.Targets, api.PipelineTarget{
			Name: name(api.RoleTarget, i), URL: url, Shape: f.shape, For: f.purpose, TakeOver: f.takeOver,
		})
		if f.replace {
			spec.Targets[i].OnExisting = "replace"
		} else if f.adopt {
			spec.Targets[i].OnExisting = "adopt"
		}
	}
	for i, text := range f.functions {
		function, list, _ := strings.Cut(text, "=")
		var tables []string
		if list != "" {
			tables = strings.Split(list, ",")
		}
		if len(f.to) == 0 && i == len(f.functions)-1 {
			spec.Targets = []api.PipelineTarget{{Function: function, Tables: tables, Shape: f.shape, For: f.purpose}}
		} else {
			spec.Steps = append(spec.Steps, api.PipelineStep{Function: function, Tables: tables})
		}
	}
	// The flags for copies skip the targets of events. Without any copy they stay, and are an error.
	copies := slices.ContainsFunc(spec.Targets, func(t api.PipelineTarget) bool { return !pipelinefile.GetsEvents(t) })
	for i, t := range spec.Targets {
		if spec.Targets[i].Types = f.typesByKey(); copies && pipelinefile.GetsEvents(t) {
			spec.Targets[i] = api.PipelineTarget{Name: t.Name, URL: t.URL}
		}
	}
	return spec
}

func (f *specFlags) typesByKey() map[string]string {
	if len(f.types) == 0 {
		return nil
	}
	types := map[string]string{}
	for _, text := range f.types {
		key, targetType, _ := strings.Cut(text, "=")
		types[strings.TrimSpace(key)] = strings.TrimSpace(targetType)
	}
	return types
}

func readPipeline(stdin io.Reader, file string) (spec api.PipelineSpec, text []byte, err error) {
	if file != "-" {
		f, err := os.Open(file)
		if err != nil {
			return spec, nil, fault.New(fault.Invalid, "cannot read the pipeline: %v", err)
		}
		defer f.Close()
		stdin = f
	}
	text, err = io.ReadAll(io.LimitReader(stdin, pipelinefile.FileBytesMax+1))
	if err == nil {
		spec, err = pipelinefile.ParseFile(text)
	}
	if err != nil {
		return spec, nil, fault.New(fault.Invalid, "%s: %v", file, err)
	}
	return spec, text, nil
}

// planWithLines returns a plan whose problems name their lines. text is the spec's file, or nil.
func (c *client) planWithLines(ctx context.Context, spec api.PipelineSpec, text []byte) (*api.PipelinePlan, error) {
	plan, err := c.api().PlanPipeline(ctx, spec)
	if err == nil {
		planning.AddLines(plan, text)
	}
	return plan, err
}

func pipelinePlanCommand(c *client) *cobra.Command {
	var flags specFlags
	var detail planDetail
	cmd := &cobra.Command{
		Use: "plan [NAME]", Args: cobra.MaximumNArgs(1),
		Short: "Check a pipeline, and show its tables, types and problems; nothing changes",
		RunE: func(cmd *cobra.Command, args []string) error {
			spec, err := flags.spec(cmd.InOrStdin(), args)
			if err != nil {
				return err
			}
			plan, err := c.planWithLines(cmd.Context(), spec, flags.text)
			if err != nil {
				return err
			}
			err = c.show(cmd, plan, func(w io.Writer) { showPipelinePlan(w, plan, detail) })
			return cmp.Or(err, planning.Refusal(plan))
		},
	}
	flags.add(cmd)
	cmd.Flags().BoolVar(&detail.columns, "columns", false,
		"Show the type of each column, instead of each changed type once.")
	cmd.Flags().BoolVar(&detail.notes, "notes", false, "Show routine and repeated notes too.")
	return cmd
}

func pipelineCreateCommand(c *client) *cobra.Command {
	var flags specFlags
	var wait, yes bool
	cmd := &cobra.Command{
		Use: "create [NAME]", Short: "Copy a database, and follow its changes", Args: cobra.MaximumNArgs(1),
		Long: "Copy a database, and follow its changes. The command shows the plan first, and changes\n" +
			"nothing if the plan has errors. The load replaces the rows of earlier copies.",
		Example: "  millrace pipeline create shop --from mysql://cdc:secret@db/shop --to postgres://loader@dw/shop\n" +
			"  millrace pipeline create shop --from mysql://cdc@db/shop --to postgres://loader@dw/shop --function mask",
		RunE: func(cmd *cobra.Command, args []string) error {
			spec, err := flags.spec(cmd.InOrStdin(), args)
			if err != nil {
				return err
			}
			attended := isTerminal(cmd.OutOrStdout()) && !c.json
			ask := attended && !yes && !flags.replace && !flags.adopt && isTerminal(cmd.InOrStdin())
			plan, err := c.reviewPlan(cmd, spec, flags.text, ask)
			if err != nil {
				return err
			}
			created, err := c.api().CreatePipeline(cmd.Context(), spec)
			if err != nil {
				return err
			}
			err = c.show(cmd, created, func(w io.Writer) { say(w, "pipeline %s created\n", spec.Name) })
			if err == nil && (wait || attended && !cmd.Flags().Changed("wait")) {
				return c.followLoad(cmd, plan)
			}
			return err
		},
	}
	flags.add(cmd)
	cmd.Flags().BoolVar(&wait, "wait", false, "Wait for the first load. This is the default on a terminal.")
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "On a terminal, do not ask before existing target tables are overwritten.")
	return cmd
}

func isTerminal(stream any) bool {
	f, ok := stream.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

// reviewPlan shows the plan of a new pipeline. It fails if the plan has errors, or if the user declines it.
func (c *client) reviewPlan(
	cmd *cobra.Command, spec api.PipelineSpec, text []byte, ask bool,
) (*api.PipelinePlan, error) {
	plan, err := c.planWithLines(cmd.Context(), spec, text)
	if err != nil {
		return nil, err
	}
	if plan.Action != api.PlanCreate {
		return nil, fault.New(fault.Conflict, "pipeline %s already exists; to change it, use millrace apply", spec.Name)
	}
	if !c.json {
		err = c.show(cmd, nil, func(w io.Writer) { showPipelinePlan(w, plan, planDetail{}) })
	}
	if err = cmp.Or(err, planning.Refusal(plan)); err != nil {
		return nil, err
	}
	overwrites := func(t api.PlannedTable) bool {
		return slices.ContainsFunc(t.Copies, func(c api.PlannedCopy) bool { return c.Exists })
	}
	if ask && slices.ContainsFunc(plan.Tables, overwrites) {
		say(cmd.ErrOrStderr(), "Replace the rows of the existing tables? [y/N] ")
		answer, _ := bufio.NewReader(cmd.InOrStdin()).ReadString('\n') // no answer means no
		if !strings.HasPrefix(strings.ToLower(answer), "y") {
			return nil, fault.New(fault.Conflict, "nothing was changed")
		}
	}
	return plan, nil
}

func (c *client) followLoad(cmd *cobra.Command, plan *api.PipelinePlan) error {
	meter := loadMeter{began: time.Now()}
	for _, t := range plan.Tables {
		meter.expectedRows += max(t.Rows, 0) * int64(len(t.Copies))
	}
	say(cmd.ErrOrStderr(), "loading; the pipeline continues if you press Ctrl-C\n")
	wait := func() error { return c.api().WaitForPipeline(cmd.Context(), plan.Name, meter.update) }
	err := during(cmd, meter.String, wait)
	if err == nil {
		say(cmd.ErrOrStderr(), "loaded %s rows in %v; changes now follow\n",
			humanize.Comma(meter.last.Load().RowsLoaded), time.Since(meter.began).Round(time.Second))
	}
	return err
}

// loadMeter describes the progress of a wait. It is safe for concurrent use.
type loadMeter struct {
	began        time.Time
	expectedRows int64
	last         atomic.Pointer[api.PipelineSync]
}

func (m *loadMeter) update(round *api.PipelineSync) { m.last.Store(round) }

// cause says why the wait has not ended.
func (m *loadMeter) cause() string {
	last := cmp.Or(m.last.Load(), &api.PipelineSync{Waiting: "the cluster"})
	return cmp.Or(last.Obstacle, "waiting for "+last.Waiting)
}

// String returns one line that fits a terminal.
func (m *loadMeter) String() string {
	last := m.last.Load()
	if last == nil || last.RowsLoaded == 0 || last.RowsLoaded >= m.expectedRows || last.Obstacle != "" {
		return saying("%.78s", m.cause())
	}
	share := float64(last.RowsLoaded) / float64(m.expectedRows)
	left := time.Duration(float64(time.Since(m.began)) * (1 - share) / share)
	return fmt.Sprintf("%s of about %s rows (%.0f %%), about %v left",
		humanize.Comma(last.RowsLoaded), humanize.Comma(m.expectedRows), 100*share, left.Round(time.Second))
}
