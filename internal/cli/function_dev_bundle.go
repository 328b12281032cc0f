package cli

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	spec "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/bundle"
	"github.com/millrace/millrace/internal/function/runtimes"
	"github.com/millrace/millrace/internal/function/unittest"
	"github.com/millrace/millrace/sdk"
)

// lacksDependencies reports whether a detected project cannot run as it is, because its SDK is not installed.
func (p *project) lacksDependencies(ctx context.Context) bool {
	switch p.language {
	case unittest.Python:
		probe := exec.CommandContext(ctx, p.python(), "-c", "import millrace") //nolint:gosec // the project's interpreter
		probe.Dir = p.dir
		return probe.Run() != nil
	case unittest.Node:
		return !p.has("node_modules/millrace")
	case unittest.Go, unittest.Unknown:
	}
	return false
}

func (p *project) has(name string) bool {
	_, err := os.Stat(filepath.Join(p.dir, name))
	return err == nil
}

// makeBundle builds the project as a deployment does, but for this machine. It leaves the folder unchanged.
func (p *project) makeBundle(ctx context.Context) (printed string, err error) {
	var log bytes.Buffer
	dir := filepath.Join(p.tmp, "bundle"+strconv.Itoa(p.builds+1))
	settings, err := bundle.BuildInto(ctx, dir, bundle.Options{
		Dir: p.dir, Handler: p.handler, SDKs: sdk.Files, Log: &log, Cache: dependencyCache(),
		Workers: []map[string]string{runtimes.Detect(ctx)},
	})
	if err != nil {
		first, rest, _ := strings.Cut(err.Error(), "\n")
		return rest, errors.New(first)
	}
	p.builds++
	p.home, p.env = dir, map[string]string{}
	for key, value := range settings {
		if name, isVariable := strings.CutPrefix(key, spec.EnvPrefix); isVariable {
			p.env[name] = value
		}
	}
	p.run, err = spec.Split(settings[spec.Command])
	return "", err
}

// dependencyCache returns the folder that keeps installed dependencies, or "" if the user has no cache.
func dependencyCache() string {
	cache, err := os.UserCacheDir()
	if err != nil {
		return ""
	}
	return filepath.Join(cache, "millrace", "dependencies")
}

// adoptHandler takes --handler and --event from a deployed function, unless the user has given them.
func (s *devSession) adoptHandler(ctx context.Context, c *client, name string) {
	if s.handler != "" {
		return
	}
	f, err := c.api().Function(ctx, name)
	if err != nil {
		return // the folder may hold a function that is not deployed yet
	}
	if at := slices.IndexFunc(f.Versions, func(v api.DeployedVersion) bool { return v.Version == f.Current }); at >= 0 {
		s.event, s.handler = f.Versions[at].Settings[spec.Event], bundle.RemoveSettings(f.Versions[at].Settings)
	}
}
