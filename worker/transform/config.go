package transform

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/configdef"
	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/auth/tlsfile"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/function/fleet"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	"github.com/millrace/millrace/worker/pipe"
	"github.com/millrace/millrace/worker/runner"
)

// Files returns the directory with a version's files; they stay until release is called.
type Files func(ctx context.Context, code *clusterv1.FunctionCode) (dir string, release func(), err error)

// of returns Options.Files for a version. It is nil for a version without code.
func (f Files) of(version *clusterv1.FunctionVersion) func(context.Context) (string, func(), error) {
	if version.Code == nil {
		return nil
	}
	return func(ctx context.Context) (string, func(), error) { return f(ctx, version.Code) }
}

// FromConfig reads a transform connector's config, v as it was parsed from raw: the pipe's options, with what starts its function. A function that
// the config names is read from d.Progress.Deployed, and followed when it changes.
func FromConfig(v configdef.Values, raw map[string]string, d runner.Deps, files Files) (pipe.Options, error) {
	o := stepOptions(v, raw, d)
	if o.State != nil && o.State.Operator != nil {
		o.Plan = pipe.Plan{Scale: scaleOf(v, d), Open: openKeepAll}
		return o, nil
	}
	if strings.Contains(raw[spec.Command], "${") {
		text := fmt.Sprintf(
			"%s contains a secret, which all users of the machine can see in ps: pass secrets with %sNAME",
			spec.Command, spec.EnvPrefix,
		)
		d.Logger.Warn("the function's command line can show a secret", "reason", text)
		d.Progress.Notice(text)
	}
	name := v.String(spec.Name)
	if name == "" {
		var err error
		o.Plan, err = planOf(v, d)
		return o, err
	}
	o.Now = func() (pipe.Plan, error) { return deployed(name, raw, d, files) }
	o.Deployed = &d.Progress.Deployed
	o.Shadow = func() (pipe.Plan, int64, error) {
		f := d.Progress.Deployed.Now()
		if f.GetShadow() == nil {
			return pipe.Plan{}, 0, nil
		}
		usage := d.Progress.Side.Shadow() // what it uses is not the task's
		plan, err := edition(f, f.Shadow, raw, d, files, usage, withoutReports)
		return plan, f.ShadowBeganUnixMs, err
	}
	o.Canary = func() pipe.Canary {
		f := d.Progress.Deployed.Now()
		return pipe.Canary{
			Version: f.GetCanary().GetVersion(), Digest: f.GetCanary().GetDigest(), Share: f.GetCanaryShare(), Began: f.GetCanaryBeganUnixMs(),
			Plan: func(usage *runner.Usage) (pipe.Plan, error) {
				return edition(f, f.GetCanary(), raw, d, files, usage, once)
			},
		}
	}
	plan, err := o.Now()
	if f := d.Progress.Deployed.Now(); f.GetFallback() != nil {
		plan.Prove = true
		back, why := edition(f, f.Fallback, raw, d, files, &d.Progress.Usage)
		switch {
		case why != nil:
		case err != nil:
			plan, err = back, nil // what is wrong with the other shows at once, for it is to take over
		default:
			o.Fallback = back
		}
	}
	if err != nil {
		d.Progress.Deployed.Works(name, "")
		d.Progress.Deployed.Fails(plan.Version, err, time.Time{})
	}
	o.Plan = plan
	return o, err
}

// Inline reads the config of the function that a source's or sink's messages go through, as a transform connector would have it; nil: there is none.
func Inline(raw map[string]string, d runner.Deps, files Files) (*pipe.Options, error) {
	if raw == nil {
		return nil, nil
	}
	v, _, problems := config.Parse(spec.Spec(), raw)
	if len(problems) > 0 {
		return nil, configdef.AsError(problems)
	}
	o, err := FromConfig(v, raw, d, files)
	o.Usage = usageFor(d)
	o.Output = "" // messages stay on their way, and may go to any topic that the function names
	return &o, err
}

// usageFor returns the meter of a step.
func usageFor(d runner.Deps) *runner.Usage {
	if d.Unmetered {
		return &runner.Usage{}
	}
	return &d.Progress.Usage
}

// RunsProgram reports whether the config of a step inside a source or sink has a user's function.
func RunsProgram(raw map[string]string) bool {
	return raw[spec.Name]+raw[spec.Command]+raw[spec.Address] != ""
}

// once has a call that breaks not tried again.
func once(o *Options) { o.Once = true }

// withoutReports discards a version's reports, like the rest of a shadow's output.
func withoutReports(o *Options) { o.reports = nil }

// planOf reads how the function, or the expression, is started and scaled.
func planOf(v configdef.Values, d runner.Deps) (pipe.Plan, error) {
	if v.String(spec.JoinTable)+v.String(spec.AggregateTable) != "" {
		return pipe.Plan{}, errors.New("a join or sum needs whole tables, so it cannot be tried on some records")
	}
	if len(v.List(spec.SelectOrigins)) > 0 {
		open := forTables(v.String(spec.Tables), openSelection(v, d))
		return pipe.Plan{Scale: scaleOf(v, d), Open: open, Contract: conditionContract(v)}, nil
	}
	if v.String(spec.Mapping) != "" {
		open := forTables(v.String(spec.Tables), openExpression(v, d))
		return pipe.Plan{Scale: scaleOf(v, d), Open: open, Contract: mappingContract(v, d)}, nil
	}
	o, err := optionsOf(v, d)
	o.columns = newColumnStore(d, o.Command, o.Addresses, o.Config)
	plan := pipe.Plan{Scale: scaleOf(v, d), Contract: functionContract(fmt.Sprint(o.Command, o.Addresses), v, d, &o)}
	instances := placer{
		opts: o, deps: d, tables: v.String(spec.Tables), version: v.String(spec.Command),
		isAuto: func() bool { return plan.Scale.Auto },
	}
	instances.complete(&plan)
	return plan, err
}

func opener(o Options) func(context.Context) (pipe.Function, error) {
	return func(ctx context.Context) (pipe.Function, error) {
		f, err := Open(ctx, o)
		if err != nil {
			return nil, err
		}
		handler, err := withEvents(f)
		if err != nil || !o.Destination {
			return handler, err
		}
		if handler, err = withFormat(f, handler); err != nil {
			return nil, err
		}
		return destination{Function: handler, skipsTruncations: o.SkipsTruncations}, nil
	}
}

// outputOf returns the output topic, or "" for the placeholder that a stage of a source or sink has.
func outputOf(v configdef.Values) string {
	if topic := v.String(spec.Output); topic != "none" {
		return topic
	}
	return ""
}

func optionsOf(v configdef.Values, d runner.Deps) (Options, error) {
	command, _ := spec.Split(v.String(spec.Command)) // checked by the spec
	o := Options{
		Command:       command,
		Addresses:     v.List(spec.Address),
		Dir:           v.String(spec.Dir),
		Env:           v.Prefixed(spec.EnvPrefix),
		Config:        v.Prefixed(spec.ConfigPrefix),
		StartTimeout:  v.Duration(spec.StartTimeout),
		BatchTimeout:  v.Duration(spec.BatchTimeout),
		ChangeTimeout: v.Duration(spec.ChangeTimeout),
		SetFindings:   d.SetFindings,
		MaxRecords:    int(v.Int(spec.BatchMax)),
		Limits:        limits(v, d.Functions),
		Private:       d.Functions.Private,
		MaxCrashes:    int(v.Int(spec.Crashes)),
		Converters:    d.Converters,
		Output:        outputOf(v),
		OldRows:       v.String(spec.OldRows),
		Event:         v.String(spec.Event),
		Format:        v.String(spec.Format),
		Database:      d.Config[config.StreamDatabase],
		Destination:   v.Bool(spec.Destination),

		SkipsTruncations: d.Settings.TruncationsUnhandled,

		Transactions: v.Bool(spec.Transactions),
		Renames:      v.List(spec.Renames),
		reports:      newReportWriter(v, d),
		target:       v.String(spec.ReportsTarget),
		failures:     newFailureKeeper(d),
		enums:        enumSpellingOf(v, d.Converters),
		Connector:    d.Connector,
		Task:         d.Task,
		Logger:       d.Logger,
		Usage:        &d.Progress.Usage,
	}
	if !v.Bool(spec.TLS) {
		return o, nil
	}
	var err error
	o.TLS, err = tlsfile.Load(tlsfile.Files{CA: v.String(spec.TLSCA), Cert: v.String(spec.TLSCert), Key: v.String(spec.TLSKey)}, d.Logger)
	if err != nil {
		return o, fmt.Errorf("cannot set up TLS to the function: %w", err)
	}
	return o, nil
}

// errNoFunction: the config names a function that is not there.
var errNoFunction = errors.New("is not deployed: run millrace function deploy")

// deployed reads the plan that the deployed function and the connector's config make together. Its version is also there with an error.
func deployed(name string, raw map[string]string, d runner.Deps, files Files) (pipe.Plan, error) {
	f := d.Progress.Deployed.Now()
	if f.GetCurrent() == nil {
		return pipe.Plan{}, fmt.Errorf("function %s %w", name, errNoFunction)
	}
	return edition(f, f.Current, raw, d, files, &d.Progress.Usage)
}

// stepKeys are the keys outside function.* that a deployed function takes from its connector.
var stepKeys = []string{spec.Output, spec.Tables, spec.State, spec.OldRows}

// edition makes the plan of one version of a function.
func edition(f *clusterv1.Function, version *clusterv1.FunctionVersion, raw map[string]string, d runner.Deps, files Files, usage *runner.Usage, more ...func(*Options)) (pipe.Plan, error) {
	plan := pipe.Plan{Function: f.Name, Version: version.Version, Digest: version.Digest}
	// What is nearer to the use wins: the version's settings, the function's scale, the connector's own.
	given := maps.Clone(version.Settings)
	if given == nil {
		given = map[string]string{}
	}
	maps.Copy(given, f.Scale)
	if f.Share != nil { // the leader has divided the function's caps
		delete(given, spec.CallsMax)
		delete(given, spec.CallsPerSecond)
	}
	for k, val := range raw {
		if strings.HasPrefix(k, "function.") || slices.Contains(stepKeys, k) {
			given[k] = val
		}
	}
	delete(given, spec.Name)
	redact := d.Secrets
	redact.Learn(given)
	v, _, problems := config.Parse(spec.Spec(), given)
	if len(problems) > 0 {
		return plan, fmt.Errorf("version %s of function %s cannot run here: %w", version.Version, f.Name,
			redact.Error(configdef.AsError(problems)))
	}
	o, err := optionsOf(v, d)
	if err != nil {
		return plan, redact.Error(err)
	}
	o.Named, o.Usage, o.columns = true, usage, newColumnStore(d, version.Digest, o.Config)
	if o.columns != nil {
		o.columns.step = f.Name
	}
	if o.columns != nil && d.Pipeline != "" {
		o.columns.effects = change.NewEffectLog(raw[spec.Name])
	}
	for _, set := range more {
		set(&o)
	}
	o.Files, o.version = files.of(version), version.Version
	plan.Contract = functionContract(f.Name, v, d, &o)
	plan.Scale = withinShare(scaleOf(v, d), f.Share)
	instances := placer{
		opts: o, deps: d, tables: v.String(spec.Tables), version: version.Digest,
		isAuto: func() bool { return fleet.IsAuto(raw, d.Progress.Deployed.Now().GetScale()) },
	}
	instances.complete(&plan)
	return plan, nil
}

// OpenTrial starts what a transform's config raw stands for, where no task runs it: a version of a deployed function if
// there is one, else the config's own function or mapping.
func OpenTrial(ctx context.Context, name string, version *clusterv1.FunctionVersion, raw map[string]string,
	d runner.Deps, files Files,
) (pipe.Function, error) {
	raw = maps.Clone(raw)
	if raw == nil {
		raw = map[string]string{}
	}
	raw[spec.Output] = cmp.Or(raw[spec.Output], "trial")
	if version != nil {
		plan, err := edition(&clusterv1.Function{Name: name}, version, raw, d, files, &d.Progress.Usage, once)
		if err != nil {
			return nil, err
		}
		return plan.Open(ctx)
	}
	v, _, problems := config.Parse(spec.Spec(), raw)
	if len(problems) > 0 {
		return nil, configdef.AsError(problems)
	}
	plan, err := planOf(v, d)
	if err != nil {
		return nil, err
	}
	return plan.Open(ctx)
}

// OpenVersion starts a version of a deployed function where no task runs it. settings are a connector's own function.* keys.
func OpenVersion(ctx context.Context, name string, version *clusterv1.FunctionVersion, settings map[string]string, files Files, log *slog.Logger) (pipe.Function, error) {
	d := runner.Deps{Connector: name, Logger: log, Progress: runner.NewProgress(), Secrets: &config.Secrets{}}
	return OpenVersionWith(ctx, name, version, settings, files, d)
}

// OpenVersionWith is OpenVersion with a connector's name and converters.
func OpenVersionWith(ctx context.Context, name string, version *clusterv1.FunctionVersion, settings map[string]string,
	files Files, d runner.Deps,
) (pipe.Function, error) {
	raw := maps.Clone(settings)
	if raw == nil {
		raw = map[string]string{}
	}
	raw[spec.Output] = cmp.Or(raw[spec.Output], "replay")
	plan, err := edition(&clusterv1.Function{Name: name}, version, raw, d, files, &runner.Usage{})
	if err != nil {
		return nil, err
	}
	return plan.Open(ctx)
}
