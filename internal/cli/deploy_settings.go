package cli

import (
	"context"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/function/bundle"
)

const (
	settingPrefix  = "function."
	commandSetting = settingPrefix + "command"
	addressSetting = settingPrefix + "address"
)

// baseVersion returns the version whose settings a deployment keeps, or nil for a new function. A
// candidate follows the shadow or canary that it replaces. All others follow the current version.
func (c *client) baseVersion(ctx context.Context, name string, in *api.DeployFunction) (*api.DeployedVersion, error) {
	f, err := c.api().Function(ctx, name)
	if err != nil {
		if fault.KindOf(err) == fault.NotFound {
			err = nil
		}
		return nil, err
	}
	version, gate := f.Current, f.Gate
	if in.Gate != nil {
		gate = *in.Gate
	}
	switch isCandidate := in.Shadow != nil || in.Canary != nil || gate > 0; {
	case isCandidate && f.Shadow != nil:
		version = f.Shadow.Version
	case isCandidate && f.Canary != nil && f.Canary.SharePercent > 0:
		version = f.Canary.Version
	}
	for i := range f.Versions {
		if f.Versions[i].Version == version {
			return &f.Versions[i], nil
		}
	}
	return nil, nil
}

// inherit adds the settings of base that the flags do not mention. base may be nil.
func (d *deployment) inherit(in *api.DeployFunction, base *api.DeployedVersion) error {
	if base == nil || d.reset {
		base = &api.DeployedVersion{}
	}
	kept := maps.Clone(base.Settings)
	for _, name := range d.unset {
		key := settingPrefix + strings.TrimPrefix(name, settingPrefix)
		if _, given := in.Settings[key]; given {
			return fault.New(fault.Invalid, "--unset %s contradicts another flag, which sets it", name)
		}
		if _, has := base.Settings[key]; !has {
			return fault.New(fault.Invalid, "--unset %s: the function has no such setting; it has: %s",
				name, orDash(settingNames(base.Settings)))
		}
		delete(kept, key)
	}
	if in.Code == nil && in.Settings[commandSetting] == "" && in.Settings[addressSetting] == "" {
		in.Code = base.Code
	} else {
		d.forgetProgram(in, base.Code, kept)
	}
	for key, value := range kept {
		if _, given := in.Settings[key]; !given {
			in.Settings[key] = value
		}
	}
	return nil
}

// forgetProgram removes the kept settings that start the former program, and do not suit the new one.
func (d *deployment) forgetProgram(in *api.DeployFunction, former *api.FunctionCode, kept map[string]string) {
	if former != nil && former.File == "" {
		handler := bundle.RemoveSettings(kept)
		if d.handler == "" && kept["function.event"] != "" && in.Settings["function.event"] != "none" {
			d.handler = handler
		}
	}
	sameFile := former != nil && in.Code != nil && former.File == in.Code.File
	if !sameFile || d.handler != "" {
		delete(kept, commandSetting)
	}
	isRemote := in.Settings[addressSetting] != ""
	if in.Code != nil || isRemote {
		delete(kept, "function.dir")
	}
	if !isRemote {
		delete(kept, addressSetting)
		maps.DeleteFunc(kept, func(key, _ string) bool { return strings.HasPrefix(key, "function.tls") })
	}
}

// settingNames lists the keys as --unset takes them.
func settingNames(settings map[string]string) string {
	var names []string
	for _, key := range slices.Sorted(maps.Keys(settings)) {
		names = append(names, strings.TrimPrefix(key, settingPrefix))
	}
	return strings.Join(names, ", ")
}

// showSettingChanges prints only names, because any value may be a secret.
func showSettingChanges(w io.Writer, base *api.DeployedVersion, settings map[string]string) {
	groups := map[string]map[string]string{"added": {}, "changed": {}, "removed": maps.Clone(base.Settings), "kept": {}}
	for key, value := range settings {
		delete(groups["removed"], key)
		switch old, had := base.Settings[key]; {
		case !had:
			groups["added"][key] = value
		case old != value:
			groups["changed"][key] = value
		default:
			groups["kept"][key] = value
		}
	}
	say(w, "Settings, compared with version %s:\n", base.Version)
	for _, group := range []string{"added", "changed", "removed", "kept"} {
		if len(groups[group]) > 0 {
			say(w, "  %s: %s\n", group, settingNames(groups[group]))
		}
	}
}
