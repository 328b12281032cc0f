package bundle

import (
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/function/runtimes"
)

// packagesDir is the bundle's folder with the installed packages.
const packagesDir = ".packages"

var decorator = regexp.MustCompile(`(?m)^@(millrace\.)?(function|on_change|on_transaction|(arrow\.)?on_rows)\(`)

// PythonFunctions returns the names of a folder's files that define a function.
func PythonFunctions(dir string) []string {
	names, _ := fs.Glob(os.DirFS(dir), "*.py") // the pattern is valid
	return slices.DeleteFunc(names, func(name string) bool {
		text, err := os.ReadFile(filepath.Join(dir, name))
		return err != nil || !decorator.Match(text)
	})
}

// notOneFunction returns the error of a folder in which no file, or several, define a function.
func notOneFunction(files []string) error {
	const rule = "exactly one of its Python files must use @on_change, @on_transaction, @on_rows or @function"
	if len(files) == 0 {
		return fmt.Errorf("%s, but 0 do. For a handler(event, context), use --handler", rule)
	}
	return fmt.Errorf("%s, but %d do: %s. Give each function its own folder", rule, len(files), strings.Join(files, ", "))
}

func (b *builder) buildPython(ctx context.Context) (map[string]string, error) {
	command := pythonHandlerCommand + quote(b.Handler)
	if b.Handler == "" {
		files := PythonFunctions(b.Dir)
		if len(files) != 1 {
			return nil, notOneFunction(files)
		}
		command = "python3 " + quote(files[0])
	}
	platform, version := b.target[runtimes.Platform], b.target[runtimes.Python]
	fmt.Fprintf(b.Log, "building with pip for Python %s on %s\n", version, platform)
	if err := b.copySources("__pycache__", "node_modules", sdkDir); err != nil {
		return nil, err
	}
	return map[string]string{
		commandKey: command, pythonPathKey: packagesDir,
		runtimes.Key: "platform=" + platform + ",python=" + version,
	}, b.installPackages(ctx)
}

func (b *builder) installPackages(ctx context.Context) error {
	requirements, err := b.requirements(ctx)
	if err != nil {
		return err
	}
	return b.reuse(b.pipInputs(requirements), []string{packagesDir}, func() error { return b.runPip(ctx, requirements) })
}

// pipInputs follows pip's arguments into files of requirements, and into local packages.
func (b *builder) pipInputs(args []string) *inputs {
	in, seen := b.newInputs(runtimes.Python, "PIP_"), map[string]bool{}
	var add func(dir, text string)
	add = func(dir, text string) {
		in.addText(strings.ReplaceAll(text, b.scratch, ""))
		for _, m := range requirementWord.FindAllStringSubmatch(pipComment.ReplaceAllString(text, ""), -1) {
			listed, word := m[1] != "", m[2]
			in.unknown = in.unknown || strings.ContainsAny(word, "$%") // a variable or an escape may hide a path
			if !listed {
				in.addFiles(absolute(b.Dir, word))
			} else if path := absolute(dir, word); !seen[path] {
				content, err := os.ReadFile(path)
				seen[path], in.unknown = true, in.unknown || err != nil
				add(filepath.Dir(path), string(content))
			}
		}
		for line := range strings.Lines(text) {
			if line = strings.TrimSpace(line); strings.Contains(line, " ") { // a path may have spaces
				in.addFiles(absolute(b.Dir, line))
			}
		}
	}
	add(b.Dir, strings.Join(args, "\n"))
	return in
}

var (
	pipComment = regexp.MustCompile(`(?m)(^|\s)#.*`)
	// requirementWord matches a word that may be a path, after the option that makes it a list.
	requirementWord = regexp.MustCompile(
		`(--requirement[=\s]+|--constraint[=\s]+|(?:^|\s)-[rc]\s*)?(?:file:(?://)?)?([^\s\[\]=;@#]+)`)
)

func absolute(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

func (b *builder) runPip(ctx context.Context, requirements []string) error {
	to := filepath.Join(b.out, packagesDir)
	words := []string{"python3", "-m", "pip", "install", "-q", "--disable-pip-version-check", "--no-compile", "-t", to}
	if !b.isNative(ctx, runtimes.Python) {
		words = append(words, "--only-binary=:all:", "--python-version="+b.target[runtimes.Python])
		for _, tag := range wheelPlatforms(b.target) {
			words = append(words, "--platform="+tag)
		}
	}
	if _, err := run(ctx, b.Dir, nil, append(words, requirements...)...); err != nil {
		return err
	}
	// The SDK's metadata names a temporary folder, so each build would be a new version.
	metadata, _ := fs.Glob(os.DirFS(to), "millrace-*.dist-info")
	for _, name := range metadata {
		if err := os.RemoveAll(filepath.Join(to, name)); err != nil {
			return err
		}
	}
	return nil
}

// listDependencies prints the dependencies in pyproject.toml, or "." if only its build system knows them.
const listDependencies = `
try:
    import tomllib
except ImportError:
    from pip._vendor import tomli as tomllib
file = tomllib.load(open("pyproject.toml", "rb"))
print("\n".join(file.get("project", {}).get("dependencies", ["."] if "build-system" in file else [])))
`

// requirements returns pip's arguments for the project's dependencies. The SDK always comes from a folder, never from
// an index.
func (b *builder) requirements(ctx context.Context) (args []string, err error) {
	listed, err := os.ReadFile(filepath.Join(b.Dir, "requirements.txt"))
	switch {
	case err == nil:
		args = []string{"-r", "requirements.txt"}
	case !os.IsNotExist(err):
		return nil, err
	case b.has("pyproject.toml"):
		text, err := run(ctx, b.Dir, nil, "python3", "-c", listDependencies)
		if err != nil {
			return nil, err
		}
		args = strings.FieldsFunc(text, func(r rune) bool { return r == '\n' })
	}
	for line := range strings.Lines(string(listed)) {
		path := strings.TrimSpace(line)
		if strings.HasPrefix(path, "-e") || strings.HasPrefix(path, "--editable") {
			return nil, fmt.Errorf("requirements.txt has an editable package, which would stay on this machine: remove -e")
		}
		if filepath.IsAbs(path) && exists(path, "src/millrace") || exists(b.Dir, path, "src/millrace") {
			return args, nil
		}
	}
	sdk := filepath.Join(b.scratch, sdkDir)
	return append(args, sdk), b.writeSDK("python", sdk)
}

// wheelPlatforms returns the tags of the wheels that run on a worker, the best first.
func wheelPlatforms(worker map[string]string) (tags []string) {
	system, processor, _ := strings.Cut(worker[runtimes.Platform], "/")
	if system == "darwin" {
		return []string{"macosx_12_0_" + strings.Replace(processor, "amd64", "x86_64", 1)}
	}
	processor = cmp.Or(map[string]string{"amd64": "x86_64", "arm64": "aarch64"}[processor], processor)
	minor, err := strconv.Atoi(strings.TrimPrefix(worker[runtimes.Glibc], "2."))
	if err != nil {
		return []string{"musllinux_1_2_" + processor, "musllinux_1_1_" + processor}
	}
	for minor = min(minor, 99); minor >= 5; minor-- {
		tags = append(tags, fmt.Sprintf("manylinux_2_%d_%s", minor, processor))
	}
	return append(tags, "manylinux2014_"+processor)
}
