package bundle

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/function/codestore"
	"github.com/millrace/millrace/internal/function/runtimes"
)

// Options configure a build.
type Options struct {
	Dir string
	// Handler is the FILE.FUNCTION of a handler(event, context), or empty for a function that uses an SDK.
	Handler string
	// Workers has the labels of each live worker.
	Workers []map[string]string
	// SDKs has the sources of the SDKs.
	SDKs fs.FS
	// Log receives a line for each step.
	Log io.Writer
	// Cache is the folder that keeps installed dependencies for later builds. Empty means none.
	Cache string
	// Reinstall replaces the kept dependencies.
	Reinstall bool
}

const (
	// sdkDir is the folder in which a project has its copy of the SDK.
	sdkDir     = "millrace-sdk"
	commandKey = "function.command"
)

type builder struct {
	Options
	// out becomes the bundle, and scratch does not.
	out, scratch string
	// target has the labels of the workers to build for.
	target map[string]string
}

// Build writes the project's bundle as an archive, and returns the function's settings that start it.
func Build(ctx context.Context, w io.Writer, o Options) (settings map[string]string, err error) {
	return buildAnd(ctx, o, func(bundle string) error { return codestore.Pack(w, bundle) })
}

// BuildInto is Build for a bundle that runs on this machine. dir must not exist, and must be on the file
// system of the temporary folder.
func BuildInto(ctx context.Context, dir string, o Options) (settings map[string]string, err error) {
	return buildAnd(ctx, o, func(bundle string) error { return os.Rename(bundle, dir) })
}

// buildAnd passes the finished bundle's folder to deliver, and then removes it.
func buildAnd(
	ctx context.Context, o Options, deliver func(bundle string) error,
) (settings map[string]string, err error) {
	b := &builder{Options: o}
	if b.Dir, err = filepath.EvalSymlinks(o.Dir); err != nil {
		return nil, err
	}
	label, build, err := b.language()
	if err != nil {
		return nil, err
	}
	if b.target = commonest(o.Workers, label); b.target == nil {
		return nil, fmt.Errorf("no live worker has the label %s: install the interpreter on a worker of this release, "+
			"and restart it", label)
	}
	if b.scratch, err = os.MkdirTemp("", "millrace-build-"); err != nil {
		return nil, err
	}
	defer os.RemoveAll(b.scratch)
	b.out = filepath.Join(b.scratch, "bundle")
	if settings, err = build(ctx); err != nil {
		return nil, err
	}
	return settings, deliver(b.out)
}

// language returns the label that the project needs, and its build.
func (b *builder) language() (string, func(context.Context) (map[string]string, error), error) {
	module := strings.TrimSuffix(b.Handler, filepath.Ext(b.Handler))
	scripts, _ := fs.Glob(os.DirFS(b.Dir), "*.py")
	switch {
	case b.Handler == "" && b.has("go.mod"):
		return runtimes.Platform, b.buildGo, nil
	case b.has("requirements.txt", "pyproject.toml", module+".py"):
		return runtimes.Python, b.buildPython, nil
	case b.has("package.json", module+".js", module+".mjs", module+".cjs"):
		return runtimes.Node, b.buildNode, nil
	case len(scripts) > 0:
		return runtimes.Python, b.buildPython, nil
	}
	return "", nil, errors.New("it has no go.mod, requirements.txt, pyproject.toml or package.json. " +
		"To upload it unchanged, name the program with --command")
}

func exists(path ...string) bool {
	_, err := os.Stat(filepath.Join(path...))
	return err == nil
}

// has reports whether the project has one of the files.
func (b *builder) has(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return exists(b.Dir, name) })
}

// commonest returns a worker of the most frequent platform and version of a runtime, or nil. Among these, it takes the
// one with the oldest C library.
func commonest(workers []map[string]string, label string) (best map[string]string) {
	kind := func(w map[string]string) string { return w[runtimes.Platform] + " " + w[label] }
	counts := map[string]int{}
	for _, w := range workers {
		if w[label] != "" {
			counts[kind(w)]++
		}
	}
	for _, w := range workers {
		if counts[kind(w)] > counts[kind(best)] || kind(w) == kind(best) && w[runtimes.Glibc] < best[runtimes.Glibc] {
			best = w
		}
	}
	return best
}

// isNative reports whether code that this machine compiles for a runtime also runs on the workers.
func (b *builder) isNative(ctx context.Context, label string) bool {
	here := runtimes.Detect(ctx)
	return here[runtimes.Platform] == b.target[runtimes.Platform] && here[label] == b.target[label] &&
		here[runtimes.Glibc] == b.target[runtimes.Glibc]
}

// run runs a tool, and returns its standard output.
func run(ctx context.Context, dir string, env []string, words ...string) (string, error) {
	var problems strings.Builder
	cmd := exec.CommandContext(ctx, words[0], words[1:]...)
	cmd.Dir, cmd.Stderr = dir, &problems
	cmd.Env = append(cmd.Environ(), env...)
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s failed on this machine: %w\n%s%s", words[0], err, out, &problems)
	}
	return string(out), nil
}

// copySources copies the project without environments and hidden files, which often hold secrets. It follows links to
// files.
func (b *builder) copySources(skip ...string) error {
	return fs.WalkDir(os.DirFS(b.Dir), ".", func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		from, to, name := filepath.Join(b.Dir, path), filepath.Join(b.out, path), e.Name()
		switch left := path != "." && (name[0] == '.' || slices.Contains(skip, name) || exists(from, "pyvenv.cfg")); {
		case left && e.IsDir():
			return fs.SkipDir
		case left:
			return nil
		case e.IsDir():
			return os.MkdirAll(to, 0o755)
		}
		return copyFile(from, to)
	})
}

func copyFile(from, to string) error {
	info, err := os.Stat(from)
	if err != nil {
		return err
	}
	if !info.Mode().IsRegular() || info.Size() > codestore.MaxBlob {
		return fmt.Errorf("%s is not a file of at most %d MiB: move it out of the project", from, codestore.MaxBlob>>20)
	}
	content, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return os.WriteFile(to, content, info.Mode().Perm()|0o200)
}

func (b *builder) writeSDK(language, to string) error {
	sources, err := fs.Sub(b.SDKs, language)
	if err != nil {
		return err
	}
	return os.CopyFS(to, sources)
}

// quote returns a word of function.command.
func quote(word string) string {
	return strings.NewReplacer(`\`, `\\`, " ", `\ `, `'`, `\'`, `"`, `\"`).Replace(word)
}

func (b *builder) buildGo(ctx context.Context) (map[string]string, error) {
	platform := b.target[runtimes.Platform]
	fmt.Fprintf(b.Log, "building with go for %s\n", platform)
	system, processor, _ := strings.Cut(platform, "/")
	words := []string{"go", "build", "-trimpath", "-buildvcs=false", "-o", filepath.Join(b.out, "function")}
	if !b.has("go.sum", "vendor") {
		words = append(words, "-mod=mod")
	}
	_, err := run(ctx, b.Dir, []string{"CGO_ENABLED=0", "GOOS=" + system, "GOARCH=" + processor}, words...)
	return map[string]string{commandKey: "./function", runtimes.Key: "platform=" + platform}, err
}
