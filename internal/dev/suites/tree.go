package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

const modulePath = "github.com/millrace/millrace"

// tree is the working tree of the repository.
type tree struct {
	root string
	// files has the sorted paths of all files that git does not ignore.
	files []string
}

func readTree(ctx context.Context, root string) (tree, error) {
	root, err := filepath.Abs(root)
	if err != nil {
		return tree{}, err
	}
	out, err := output(ctx, root, "git", "ls-files", "-z", "--cached", "--others", "--exclude-standard")
	if err != nil {
		return tree{}, err
	}
	t := tree{root: root}
	for file := range strings.SplitSeq(strings.TrimSuffix(out, "\x00"), "\x00") {
		if _, err := os.Lstat(t.path(file)); !errors.Is(err, fs.ErrNotExist) {
			t.files = append(t.files, file)
		}
	}
	slices.Sort(t.files)
	return t, nil
}

func output(ctx context.Context, dir string, command ...string) (string, error) {
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Dir, cmd.Stderr = dir, &stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
	}
	return string(out), nil
}

func (t tree) path(file string) string { return filepath.Join(t.root, filepath.FromSlash(file)) }

// testFiles returns the Go test files of all modules by folder, whatever their build tags are.
func (t tree) testFiles() map[string][]string {
	files := map[string][]string{}
	for _, file := range t.files {
		if strings.HasSuffix(file, "_test.go") && !strings.Contains(file, "/testdata/") {
			files[path.Dir(file)] = append(files[path.Dir(file)], file)
		}
	}
	return files
}

// moduleOf returns the folder of the module that contains a folder.
func (t tree) moduleOf(folder string) string {
	for folder != "." && !slices.Contains(t.files, folder+"/go.mod") {
		folder = path.Dir(folder)
	}
	return folder
}

// hash returns a hash of the names and contents of a suite's inputs.
func (t tree) hash(ctx context.Context, inputs []string) (string, error) {
	files, err := t.inputFiles(ctx, inputs)
	if err != nil {
		return "", err
	}
	sum := sha256.New()
	if len(inputs) == 0 {
		// The shards that install or pack the project read the last commit instead of the files.
		commit, _ := output(ctx, t.root, "git", "rev-parse", "--quiet", "--verify", "HEAD^{tree}")
		fmt.Fprintln(sum, commit)
	}
	for _, file := range files {
		content, err := os.ReadFile(t.path(file))
		if err != nil {
			return "", err
		}
		fmt.Fprintf(sum, "%q %x\n", file, sha256.Sum256(content))
	}
	return hex.EncodeToString(sum.Sum(nil)), nil
}

func (t tree) inputFiles(ctx context.Context, inputs []string) ([]string, error) {
	if len(inputs) == 0 {
		return t.files, nil
	}
	var files []string
	for _, input := range inputs {
		folder, withImports := strings.CutPrefix(input, "deps:")
		before := len(files)
		for _, file := range t.files {
			if file == folder || strings.HasPrefix(file, folder+"/") {
				files = append(files, file)
			}
		}
		if len(files) == before {
			return nil, fmt.Errorf("the input %s does not exist", folder)
		}
		if withImports {
			imported, err := t.importedFiles(ctx, folder)
			if err != nil {
				return nil, err
			}
			files = append(files, imported...)
		}
	}
	slices.Sort(files)
	return slices.Compact(files), nil
}

// importedFiles returns the files of this repository that the packages below a folder and their tests
// are built from.
func (t tree) importedFiles(ctx context.Context, folder string) ([]string, error) {
	const format = `{{range .GoFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}{{range .EmbedFiles}}{{$.Dir}}/{{.}}{{"\n"}}{{end}}`
	out, err := output(ctx, t.path(folder), "go", "list", "-deps", "-test", "-f", format, "./...")
	if err != nil {
		return nil, err
	}
	var files []string
	for line := range strings.Lines(out) {
		file := strings.TrimPrefix(strings.TrimSpace(line), t.root+"/")
		if _, found := slices.BinarySearch(t.files, file); found {
			files = append(files, file)
		}
	}
	return files, nil
}
