package herder

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/fleet"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

const (
	// transformClass is the class whose keys a function's settings are.
	transformClass = "transform"
	functionPrefix = "function."
	// maxVersions is how many versions of a function are kept; the oldest of those that are neither current nor to go back to goes first.
	maxVersions = 20
	// maxBefore is how far rollback reaches.
	maxBefore = 10
)

var functionName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,99}$`)

// noFunction reports that a config names a function that is not there.
func (va *ConfigValidator) noFunction(p *connectors.Plugin, given map[string]string) []configdef.Problem {
	name, key := state.FunctionOf(given)
	if name == "" || key == state.FunctionKey && p.Kind != connectors.KindTransform {
		return va.noProgram(given)
	}
	var names []string
	va.cluster.View(func(s *state.State) {
		for _, f := range s.Functions() {
			names = append(names, f.Name)
		}
	})
	if slices.Contains(names, name) {
		return nil
	}
	cause := "no function with this name is deployed."
	if near := configdef.Nearest(name, names); near != "" {
		cause += fmt.Sprintf(" Did you mean %q?", near)
	}
	cause += " To deploy one, run millrace function deploy NAME --dir FOLDER."
	return []configdef.Problem{configdef.Invalid(key, name, cause)}
}

// refused is what the state's refusal of a config means to who sent it.
func refused(err error, given map[string]string) error {
	if errors.Is(err, state.ErrFunctionNotFound) {
		name, _ := state.FunctionOf(given)
		return fault.New(fault.Conflict, "Function %s has just been deleted: deploy it again (millrace function deploy)", name)
	}
	return err
}

func (cv clusterView) function(name string) (*commandv1.Function, error) {
	var f *commandv1.Function
	var names []string
	cv.View(func(s *state.State) {
		f, _ = s.Function(name)
		for _, other := range s.Functions() {
			names = append(names, other.Name)
		}
	})
	if f != nil {
		return f, nil
	}
	hint := ""
	if near := configdef.Nearest(name, names); near != "" {
		hint = fmt.Sprintf(". Did you mean %q?", near)
	}
	return nil, fault.New(fault.NotFound, "Function %s is not deployed%s", name, hint)
}

// functionLeader is the part of Cluster that stores functions and restarts their tasks.
type functionLeader interface {
	proposer
	Restart(ctx context.Context, units []state.UnitID) error
	PutCode(ctx context.Context, digest string, r io.Reader) error
	OpenCode(ctx context.Context, digest string) (*os.File, error)
	HoldCode(ctx context.Context, digest string) (size int64, err error)
}

// FunctionManager deploys functions, and manages their versions, shadows, canaries and scale.
type FunctionManager struct {
	cluster  clusterView
	leader   functionLeader
	progress func(connector string) (*api.Progress, error)
	outside  *OutsideUsage
}

// PutCode stores what is uploaded, if it has the digest. It becomes part of something only when a version names it.
func (fm *FunctionManager) PutCode(ctx context.Context, digest string, r io.Reader) error {
	return fm.leader.PutCode(ctx, digest, r)
}

// OpenCode opens what was uploaded.
func (fm *FunctionManager) OpenCode(ctx context.Context, digest string) (*os.File, error) {
	return fm.leader.OpenCode(ctx, digest)
}

// Deploy stores a version, and the function where there is none, and makes that version the current one. Deploying what is there already changes nothing
// but what is current.
func (fm *FunctionManager) Deploy(ctx context.Context, name string, in api.DeployFunction) (*api.Function, error) {
	if !functionName.MatchString(name) {
		return nil, fault.New(fault.Invalid, "%q is not a valid function name: use up to 100 letters, digits, dots, dashes and underscores", name)
	}
	if in.Version != "" && !functionName.MatchString(in.Version) {
		return nil, fault.New(fault.Invalid, "%q is not a valid version name: use up to 100 letters, digits, dots, dashes and underscores", in.Version)
	}
	v, err := version(in)
	if err != nil {
		return nil, err
	}
	if err := fm.checkRuntime(v.Settings); err != nil {
		return nil, err
	}
	if v.Code != nil {
		// First the bytes, on a majority of the coordinators, then the word of them: what is deployed can be had whoever fails (I7).
		if v.Code.Size, err = fm.leader.HoldCode(ctx, v.Code.Digest); err != nil {
			return nil, err
		}
	}
	return fm.change(ctx, name, true, func(f *commandv1.Function) error {
		if v.Version = in.Version; v.Version == "" {
			v.Version = nextVersion(f)
			for _, had := range f.Versions {
				if had.Digest == v.Digest {
					v.Version = had.Version // the same again
				}
			}
		}
		switch had := state.FunctionVersion(f, v.Version); {
		case had == nil:
			v.CreatedUnixMs = time.Now().UnixMilli()
			f.Versions = append(f.Versions, v)
		case had.Digest != v.Digest:
			return fault.New(fault.Conflict, "Function %s already has a version %s with other content, and versions cannot change: deploy under another name (--version)", name, v.Version)
		}
		if err := rescale(f, in.Scale); err != nil {
			return err
		}
		if in.Gate != nil {
			f.Gate = *in.Gate
		}
		defer trim(f)
		worked := v.Version == f.Current || slices.Contains(f.Before, v.Version)
		switch {
		case f.Current != "" && (in.Shadow != nil && v.Version != f.Current || f.Gate > 0 && !worked):
			return begin(f, v.Version, in.Shadow)
		case f.Current != "" && in.Canary != nil:
			in.Canary.Version = v.Version
			return startCanary(f, *in.Canary, 0)
		}
		makeCurrent(f, v.Version)
		return nil
	})
}

// change stores what edit makes of a function. A change that somebody else made meanwhile is kept: edit is done anew on top of it.
func (fm *FunctionManager) change(
	ctx context.Context, name string, create bool, edit func(*commandv1.Function) error,
) (*api.Function, error) {
	for {
		old, err := fm.cluster.function(name)
		if err != nil && !create {
			return nil, err
		}
		f := &commandv1.Function{Name: name}
		if old != nil {
			f = proto.CloneOf(old)
			fm.noteWorks(f) // before there is another one
		}
		if err := edit(f); err != nil {
			return nil, err
		}
		if proto.Equal(f, old) {
			return fm.Function(name)
		}
		r, err := fm.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_PutFunction{
			PutFunction: &commandv1.PutFunction{Function: f, ExpectedIndex: old.GetIndex()},
		}})
		switch {
		case err != nil:
			return nil, err
		case errors.Is(r.Err, state.ErrStaleFunction) && ctx.Err() == nil:
			continue
		case r.Err != nil:
			return nil, r.Err
		}
		if f.Current != old.GetCurrent() {
			fm.revive(ctx, name)
		}
		return fm.Function(name)
	}
}

// revive restarts the tasks that have failed: a version that could not be started may be the reason, and there is another one now.
func (fm *FunctionManager) revive(ctx context.Context, function string) {
	var units []state.UnitID
	fm.cluster.eachTask(function, func(connector string, task int32, u unit) {
		if u.state == "FAILED" {
			units = append(units, state.UnitID{Connector: connector, Task: task})
		}
	})
	_ = fm.leader.Restart(ctx, units) // they are tried again in any case, later
}

// eachTask calls f with each task of each connector that uses a function.
func (cv clusterView) eachTask(function string, f func(connector string, task int32, u unit)) (users []string) {
	cv.View(func(s *state.State) { users = s.Users(function) })
	for _, name := range users {
		c, err := cv.connector(name)
		if err != nil {
			continue
		}
		units := cv.units(c)
		for i := range c.TaskConfigs {
			f(name, int32(i), units[int32(i)])
		}
	}
	return users
}

// version makes a version of what is to be deployed, or says all that is wrong with it.
func version(in api.DeployFunction) (*commandv1.FunctionVersion, error) {
	p, ok := connectors.Lookup(transformClass)
	if !ok {
		return nil, fault.New(fault.Internal, "this node lacks the plugin %q", transformClass)
	}
	settings := maps.Clone(in.Settings)
	if settings == nil {
		settings = map[string]string{}
	}
	v := &commandv1.FunctionVersion{Settings: settings}
	if c := in.Code; c != nil {
		v.Code = &commandv1.FunctionCode{Digest: c.Digest, File: c.File}
		if strings.ContainsAny(c.File, `/\`) || c.File == ".." || c.File == "." {
			return nil, fault.New(fault.Invalid, "code.file %q is not a file name", c.File)
		}
		if settings["function.command"] == "" && c.File != "" {
			settings["function.command"] = "./" + c.File
		}
	}
	var msgs []string
	for _, k := range slices.Sorted(maps.Keys(settings)) {
		declared, known := p.Spec.Lookup(k)
		switch {
		case k == state.FunctionKey || !strings.HasPrefix(k, functionPrefix):
			msgs = append(msgs, fmt.Sprintf("%s is not a function setting.", k))
		case known && declared.Group == "Scaling":
			msgs = append(msgs, fmt.Sprintf("%s belongs to the function's scale, not to a version.", k))
		case k == fleet.OrderBy || k == fleet.OnSlow || strings.HasPrefix(k, functionPrefix+"transaction"):
			msgs = append(msgs, fmt.Sprintf("%s belongs to the step or connector that uses the function.", k))
		case k == "function.dir" && v.Code != nil:
			msgs = append(msgs, "function.dir: a command with code always runs in the code's directory.")
		}
	}
	if v.Code != nil && settings["function.address"] != "" {
		msgs = append(msgs, "function.address: upload no code for a function that already runs at an address.")
	}
	for _, x := range p.Spec.Unknown(settings) {
		if strings.HasPrefix(x.Key, functionPrefix) {
			msgs = append(msgs, x.Message)
		}
	}
	_, _, problems := config.Parse(p.Spec, settings)
	for _, x := range problems {
		if strings.HasPrefix(x.Key, functionPrefix) && x.Key != state.FunctionKey && !slices.Contains(msgs, x.Message) {
			msgs = append(msgs, x.Message)
		}
	}
	if len(msgs) > 0 {
		return nil, fault.New(fault.Invalid, "The function's settings are invalid:\n%s", strings.Join(msgs, "\n"))
	}
	what := struct {
		Settings     map[string]string
		Digest, File string
	}{settings, v.GetCode().GetDigest(), v.GetCode().GetFile()}
	b, err := json.Marshal(what)
	if err != nil {
		return nil, fmt.Errorf("cannot compute the digest of the version: %w", err)
	}
	sum := sha256.Sum256(b)
	v.Digest = hex.EncodeToString(sum[:])
	return v, nil
}

// nextVersion is the number after the highest that is a version.
func nextVersion(f *commandv1.Function) string {
	highest := 0
	for _, v := range f.Versions {
		if n, err := strconv.Atoi(v.Version); err == nil {
			highest = max(highest, n)
		}
	}
	return strconv.Itoa(highest + 1)
}

// makeCurrent makes a version the current one; the one that was can be gone back to.
func makeCurrent(f *commandv1.Function, version string) {
	if f.Current == version {
		return
	}
	if f.Current != "" {
		f.Before = append(f.Before, f.Current)
		f.Before = f.Before[max(0, len(f.Before)-maxBefore):]
	}
	f.Current, f.Canary = version, nil
	if f.Trial.GetVersion() == version {
		f.Trial = nil
	}
}

// trim drops the oldest versions that nothing needs, when there are too many.
func trim(f *commandv1.Function) {
	for i := 0; len(f.Versions) > maxVersions && i < len(f.Versions); {
		if v := f.Versions[i].Version; v == f.Current || v == f.Worked || v == f.Trial.GetVersion() || v == f.Canary.GetVersion() || slices.Contains(f.Before, v) {
			i++
			continue
		}
		f.Versions = slices.Delete(f.Versions, i, i+1)
	}
}

func deref[T any](p *T) (v T) {
	if p != nil {
		v = *p
	}
	return v
}

// Rollback makes a version the current one again; empty: the one before, or, while a canary is on, no more than that one's end.
func (fm *FunctionManager) Rollback(ctx context.Context, name, to string) (*api.Function, error) {
	return fm.change(ctx, name, false, func(f *commandv1.Function) error { return goBack(f, to) })
}

func goBack(f *commandv1.Function, to string) error {
	if to == "" && f.Canary.GetShare() > 0 {
		f.Canary = nil
		return nil
	}
	if to == "" {
		if len(f.Before) == 0 {
			return fault.New(fault.Conflict, "Function %s has no version before %s to roll back to", f.Name, f.Current)
		}
		to = f.Before[len(f.Before)-1]
		if c := f.Canary; c.GetEnded() != "" { // whoever wants to take it back must not take back what works
			return fault.New(fault.Conflict, "The cluster has already rolled back the canary of function %s, version %s; version %s has all keys. To roll back that version too, run millrace function rollback %s --to %s", f.Name, c.Version, f.Current, f.Name, to)
		}
	}
	if state.FunctionVersion(f, to) == nil {
		return noVersion(f, to)
	}
	before := f.Before
	i := slices.Index(before, to)
	if i < 0 && f.Gate > 0 && to != f.Current {
		return fault.New(fault.Conflict, "Version %s of function %s cannot take over: it was not current before %s, so the gate requires that it first shadows %d records. Run millrace function shadow %s %s", to, f.Name, f.Current, f.Gate, f.Name, to)
	}
	makeCurrent(f, to)
	f.Worked = to // what is taken back must not be what a task falls back to
	if i >= 0 {
		f.Before = before[:i]
	}
	return nil
}

func noVersion(f *commandv1.Function, version string) error {
	var have []string
	for _, v := range f.Versions {
		have = append(have, v.Version)
	}
	return fault.New(fault.NotFound, "Function %s has no version %s; it has %s", f.Name, version, strings.Join(have, ", "))
}

// DeleteFunction deletes a function that no connector names.
func (fm *FunctionManager) DeleteFunction(ctx context.Context, name string) error {
	if _, err := fm.cluster.function(name); err != nil {
		return err
	}
	r, err := fm.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_DeleteFunction{
		DeleteFunction: &commandv1.DeleteFunction{Name: name},
	}})
	switch {
	case err != nil:
		return err
	case errors.Is(r.Err, state.ErrFunctionUsed):
		var users []string
		fm.cluster.View(func(s *state.State) { users = s.Users(name) })
		return fault.New(fault.Conflict, "Connectors use function %s: %s. Delete them first, or change their function.name", name, strings.Join(users, ", "))
	case errors.Is(r.Err, state.ErrFunctionNotFound):
		return fault.New(fault.NotFound, "Function %s is not deployed", name)
	}
	fm.outside.forget(name)
	return r.Err
}

// Functions describes all functions.
func (fm *FunctionManager) Functions() []*api.Function {
	var names []string
	fm.cluster.View(func(s *state.State) {
		for _, f := range s.Functions() {
			names = append(names, f.Name)
		}
	})
	out := []*api.Function{}
	for _, name := range names {
		if f, err := fm.Function(name); err == nil {
			out = append(out, f)
		}
	}
	return out
}

// Function describes a function, and how the tasks that use it stand to it.
func (fm *FunctionManager) Function(name string) (*api.Function, error) {
	f, err := fm.cluster.function(name)
	if err != nil {
		return nil, err
	}
	out := &api.Function{
		Name: name, Current: f.Current, Before: orEmpty(f.Before), Versions: []api.DeployedVersion{}, Scale: scaleOf(f.Scale), Gate: f.Gate, Tasks: []api.FunctionTask{},
		CreatedMS: f.CreatedUnixMs, ChangedMS: f.ChangedUnixMs,
	}
	for _, v := range f.Versions {
		d := api.DeployedVersion{Version: v.Version, Digest: v.Digest, Settings: v.Settings, CreatedMS: v.CreatedUnixMs}
		if d.Settings == nil {
			d.Settings = map[string]string{}
		}
		if v.Code != nil {
			d.Code = &api.FunctionCode{Digest: v.Code.Digest, File: v.Code.File, Size: v.Code.Size}
		}
		out.Versions = append(out.Versions, d)
	}
	shadow, canary := report(f), newCanaryReporter(f)
	out.Connectors = orEmpty(fm.cluster.eachTask(name, func(connector string, task int32, u unit) {
		p := u.s.GetProgress()
		s := p.GetFunctionState()
		shadow.add(fmt.Sprintf("%s-%d", connector, task), s.GetShadow())
		canary.add(fmt.Sprintf("%s-%d", connector, task), s.GetCanary())
		t := api.FunctionTask{
			Connector: connector, Task: task, State: u.state, Worker: u.worker, Version: s.GetVersion(), SinceUnixMS: s.GetSinceUnixMs(), Wanted: s.GetWanted(),
			Error: s.GetError(), RetryAtUnixMS: s.GetRetryAtUnixMs(), Instances: p.GetFunction().GetInstances(),
		}
		if t.Wanted != "" && t.Wanted != f.Current {
			t.Wanted, t.Error, t.RetryAtUnixMS = "", "", 0 // of before the last change; the worker knows better in a moment
		}
		if u.state == "FAILED" && t.Error == "" {
			t.Error, t.RetryAtUnixMS = strings.TrimSpace(u.s.GetTrace()), u.s.GetRetryAtUnixMs()
		}
		out.Tasks = append(out.Tasks, t)
	}))
	out.Shadow, out.Canary = shadow.sum(), canary.sum()
	fm.addWork(out)
	return out, nil
}

// UsersOf are the connectors that use a function.
func (fm *FunctionManager) UsersOf(name string) (users []string, err error) {
	if _, err := fm.cluster.function(name); err != nil {
		return nil, err
	}
	fm.cluster.View(func(s *state.State) { users = s.Users(name) })
	return users, nil
}
