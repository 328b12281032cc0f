package archtest

import (
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/mod/modfile"
	"golang.org/x/mod/zip"
)

const repositoryRoot = "../../.."

// moduleFile is a file of the repository, by its path within a module.
type moduleFile struct{ folder, name string }

func (f moduleFile) Path() string                 { return f.name }
func (f moduleFile) Lstat() (os.FileInfo, error)  { return os.Lstat(f.location()) }
func (f moduleFile) Open() (io.ReadCloser, error) { return os.Open(f.location()) }
func (f moduleFile) location() string             { return filepath.Join(f.folder, f.name) }

// outputLines runs a command in a folder, and returns the lines that it prints.
func outputLines(t *testing.T, folder string, command ...string) []string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), command[0], command[1:]...)
	cmd.Dir, cmd.Stderr = folder, t.Output()
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v", cmd, err)
	}
	return strings.FieldsFunc(string(out), func(r rune) bool { return r == '\n' })
}

// checkArchive returns the files that Go would put into the archive of a module.
func checkArchive(t *testing.T, folder string) []string {
	t.Helper()
	if _, err := os.Stat(filepath.Join(repositoryRoot, ".git")); err != nil {
		t.Skip("SKIP: needs a git clone")
	}
	var files []zip.File
	for _, name := range outputLines(t, folder, "git", "-c", "core.quotePath=false", "ls-files", "--cached", "--others",
		"--exclude-standard") {
		file := moduleFile{folder, name}
		if _, err := file.Lstat(); err == nil { // git also lists deleted files
			files = append(files, file)
		}
	}
	checked, err := zip.CheckFiles(files)
	if err != nil {
		t.Errorf("go install and go get would refuse the module in %s: %v", folder, err)
	}
	return checked.Valid
}

// Go refuses a whole module for one file, for example if Windows reserves its name.
func TestModulesMakeValidArchives(t *testing.T) {
	checkArchive(t, repositoryRoot)
	for _, file := range outputLines(t, repositoryRoot, "git", "ls-files", "*/go.mod") {
		checkArchive(t, filepath.Join(repositoryRoot, path.Dir(file)))
	}
}

// An archive silently lacks links, nested modules and files that git ignores.
func TestArchiveHasEmbeddedFiles(t *testing.T) {
	archived := checkArchive(t, repositoryRoot)
	const format = `{{range .EmbedFiles}}{{$.ImportPath}}/{{.}}{{"\n"}}{{end}}`
	embedded := outputLines(t, repositoryRoot, "go", "list", "-f", format, "./...")
	if len(embedded) == 0 {
		t.Fatal("go list names no embedded file")
	}
	for _, file := range embedded {
		if !slices.Contains(archived, strings.TrimPrefix(file, module+"/")) {
			t.Errorf("%s is embedded, but go install would not get it", file)
		}
	}
}

func TestMainModuleIsInstallable(t *testing.T) {
	text, err := os.ReadFile(filepath.Join(repositoryRoot, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	file, err := modfile.Parse("go.mod", text, nil)
	if err != nil {
		t.Fatal(err)
	}
	if len(file.Replace) > 0 || len(file.Exclude) > 0 {
		t.Error("go install refuses a module whose go.mod has replace or exclude")
	}
}
