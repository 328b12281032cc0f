package cli

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/function/bundle"
	"github.com/millrace/millrace/internal/function/unittest"
)

// project is how the function in a folder is built and started.
type project struct {
	dir   string
	build []string // empty: there is nothing to build
	run   []string
	// also is a file to watch beside the sources.
	also string
	// tmp holds what a Go function is built to: outside the folder, and another file each time, for the one before still runs.
	tmp    string
	builds int
	// language is that of the folder's files. handler is the FILE.FUNCTION of a handler(event, context), or empty.
	language unittest.Language
	handler  string
	// isBundled is true if the project is built as for a deployment, because its dependencies are not installed.
	isBundled bool
	// home is the folder in which the last build runs, and env has the variables that it needs.
	home string
	env  map[string]string
}

// built stands for the program that is built, in build and run.
const built = "{built}"

// findProject finds out how the function in a folder is built and started, unless that is given.
func findProject(ctx context.Context, folder, command, build, handler string) (*project, error) {
	dir, err := filepath.Abs(folder)
	if err != nil {
		return nil, err
	}
	p := &project{dir: dir, home: dir, handler: handler}
	p.language = p.detectLanguage()
	if p.run, err = splitCommand(command); err != nil {
		return nil, err
	}
	if p.build, err = splitCommand(build); err != nil {
		return nil, err
	}
	if len(p.run) == 0 {
		if build != "" {
			return nil, fault.New(fault.Invalid, "--build also needs the command that starts the function")
		}
		if err := p.detect(); err != nil {
			return nil, err
		}
		p.isBundled = handler != "" || p.lacksDependencies(ctx)
	}
	p.tmp, err = os.MkdirTemp("", "millrace-dev-")
	return p, err
}

func (p *project) close() { _ = os.RemoveAll(p.tmp) }

// detectLanguage prefers the languages in the order of a deployment's build.
func (p *project) detectLanguage() unittest.Language {
	matches := func(pattern string) bool {
		files, _ := fs.Glob(os.DirFS(p.dir), pattern) // an invalid handler's name matches nothing
		return len(files) > 0
	}
	module := strings.TrimSuffix(p.handler, filepath.Ext(p.handler))
	switch {
	case p.handler == "" && matches("*.go"):
		return unittest.Go
	case p.has("requirements.txt") || p.has("pyproject.toml") || p.has(module+".py"):
		return unittest.Python
	case p.has("package.json") || matches(module+".*js"):
		return unittest.Node
	case matches("*.py"):
		return unittest.Python
	}
	return unittest.Unknown
}

func (p *project) detect() error {
	if p.handler != "" { // the bundle's build finds it
		return nil
	}
	if p.language == unittest.Go {
		p.build, p.run = []string{"go", "build", "-o", built, "."}, []string{built}
		if p.has("go.mod") && !p.has("go.sum") && !p.has("vendor") {
			p.build = slices.Insert(p.build, 2, "-mod=mod")
		}
		return nil
	}
	if text, err := os.ReadFile(filepath.Join(p.dir, "package.json")); err == nil && p.language == unittest.Node {
		var about struct {
			Main    string
			Scripts map[string]string
		}
		if err := json.Unmarshal(text, &about); err != nil {
			return fault.New(fault.Invalid, "package.json: %v", err)
		}
		if about.Scripts["build"] != "" {
			p.build = []string{"npm", "run", "--silent", "build"}
		}
		if about.Main == "" && p.build == nil && p.has("index.js") {
			about.Main = "index.js"
		} else if about.Main == "" {
			about.Main = "dist/main.js"
		}
		p.run = []string{"node", about.Main}
		return nil
	}
	files := bundle.PythonFunctions(p.dir)
	switch len(files) {
	case 0:
		return fault.New(fault.Invalid, "this folder has no function in Go, Python or TypeScript: change to the function's folder, or give the command that starts the function")
	case 1:
		p.run = []string{p.python(), files[0]}
		return nil
	}
	return fault.New(fault.Invalid, "this folder has several functions, %s: give the command that starts one of them, such as '%s %s'", strings.Join(files, ", "), p.python(), files[0])
}

// python is the interpreter of the project's own environment, if it has one.
func (p *project) python() string {
	for _, venv := range []string{".venv", "venv"} {
		if _, err := os.Stat(filepath.Join(p.dir, venv, "bin/python")); err == nil {
			return venv + "/bin/python"
		}
	}
	return "python3"
}

// with puts the program that is built in its place.
func (p *project) with(words []string) []string {
	out := slices.Clone(words)
	for i, w := range out {
		if w == built {
			out[i] = filepath.Join(p.tmp, "function"+strconv.Itoa(p.builds))
		}
	}
	return out
}

// make builds the function; with an error there is what the build printed.
func (p *project) make(ctx context.Context) (string, error) {
	if p.isBundled {
		return p.makeBundle(ctx)
	}
	if len(p.build) == 0 {
		return "", nil
	}
	p.builds++
	words := p.with(p.build)
	cmd := exec.CommandContext(ctx, words[0], words[1:]...) //nolint:gosec // the user's own command
	cmd.Dir = p.dir
	text, err := cmd.CombinedOutput()
	if err != nil {
		return string(text), fmt.Errorf("%s: %w", strings.ReplaceAll(strings.Join(p.build, " "), " -o "+built, ""), err)
	}
	return "", nil
}

// tidy deletes older builds, once the last one works.
func (p *project) tidy() {
	files, _ := filepath.Glob(filepath.Join(p.tmp, "*"))
	for _, f := range files {
		if f != p.with([]string{built})[0] && f != p.home {
			_ = os.RemoveAll(f)
		}
	}
}

// command starts what was built last.
func (p *project) command() []string {
	words := p.with(p.run)
	if strings.Contains(words[0], "/") && !filepath.IsAbs(words[0]) {
		words[0] = filepath.Join(p.home, words[0])
	}
	return words
}

const (
	lookEvery = 250 * time.Millisecond
	filesMost = 20_000
)

// sources are the endings of files that make a function another one.
var sources = regexp.MustCompile(`\.(go|mod|sum|py|tsx?|[cm]?js|json|toml|ya?ml|rs|java|kt|cs|rb|proto|xml|sql|tmpl|txt)$`)

// made are folders that hold what is installed or built.
var made = map[string]bool{"node_modules": true, "dist": true, "target": true, "venv": true, "__pycache__": true, "vendor": true, "build": true}

// look returns when each source file was written. Looking is enough, and works on every file system and with every editor.
func (p *project) look() map[string]time.Time {
	out := map[string]time.Time{}
	_ = filepath.WalkDir(p.dir, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return nil //nolint:nilerr // it has just gone
		case d.IsDir() && path != p.dir && (made[d.Name()] || strings.HasPrefix(d.Name(), ".")):
			return filepath.SkipDir
		case d.IsDir() || !sources.MatchString(d.Name()) || strings.HasPrefix(d.Name(), "."):
			return nil
		case len(out) == filesMost:
			return filepath.SkipAll
		}
		if info, err := d.Info(); err == nil {
			if name, err := filepath.Rel(p.dir, path); err == nil {
				out[name] = info.ModTime()
			}
		}
		return nil
	})
	if info, err := os.Stat(p.also); p.also != "" && err == nil {
		out[p.also] = info.ModTime()
	}
	return out
}

// watch tells of files that are others than before, once they have stayed as they are for a moment: an editor may write several.
func (p *project) watch(ctx context.Context) <-chan []string {
	out := make(chan []string)
	known := p.look()
	go func() {
		tick := time.NewTicker(lookEvery)
		defer tick.Stop()
		before := known
		for {
			select {
			case <-ctx.Done():
				return
			case <-tick.C:
			}
			now := p.look()
			settled := maps.Equal(before, now)
			if before = now; !settled || maps.Equal(known, now) {
				continue
			}
			select {
			case out <- filesChanged(known, now):
				known = now
			case <-ctx.Done():
				return
			}
		}
	}()
	return out
}

func filesChanged(a, b map[string]time.Time) []string {
	var out []string
	for name, at := range b {
		if !a[name].Equal(at) {
			out = append(out, name)
		}
	}
	for name := range a {
		if _, there := b[name]; !there {
			out = append(out, name)
		}
	}
	slices.Sort(out)
	return out
}
