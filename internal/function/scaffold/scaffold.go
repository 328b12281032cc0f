// Package scaffold makes the project of a new function or connector from a template: the code, its unit test and how to
// go on. It writes files and runs nothing.
package scaffold

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/api/fault"
)

//go:embed all:templates
var templates embed.FS

// Languages that there is a template for.
func Languages() []string { return []string{"go", "python", "typescript"} }

// Options say what to make.
type Options struct {
	Language string
	// Name of the function.
	Name string
	// Dir is made, or is empty.
	Dir string
	// SDK is the folder sdk of Millrace's sources, which the project then refers to. Empty: it gets a copy.
	SDK string
	// Sources are the SDKs, as in the folder sdk, for the copy.
	Sources fs.FS
	// Connector makes a connector of this kind, source or sink, instead of a function.
	Connector string
}

// ConnectorLanguages are those that there is a template of a connector for.
func ConnectorLanguages() []string { return []string{"go", "python"} }

var nameForm = regexp.MustCompile(`^[a-z][a-z0-9]*(-[a-z0-9]+)*$`)

// New makes the project and returns its files, relative to Dir, and the folder with the copy of the
// SDK. If an option is wrong, it writes nothing.
func New(o Options) ([]string, error) {
	if !nameForm.MatchString(o.Name) {
		return nil, fault.New(fault.Invalid, "%q is not a valid name: use lower-case words of letters and digits, separated by hyphens, such as mask-emails", o.Name)
	}
	files := map[string][]byte{}
	sdk, err := o.sdk(files)
	if err != nil {
		return nil, err
	}
	if there, err := os.ReadDir(o.Dir); len(there) > 0 {
		return nil, fault.New(fault.Conflict, "the folder %s exists and is not empty: use another one with --dir, or empty it", o.Dir)
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	values := map[string]string{"Name": o.Name, "Ident": strings.ReplaceAll(o.Name, "-", "_"), "SDK": sdk}
	var names []string
	if o.SDK == "" {
		names = append(names, copied+"/")
	}
	folders := []string{"templates/common", "templates/" + o.Language}
	if o.Connector != "" {
		at := "templates/connector-" + o.Language
		folders = []string{at + "/common", at + "/" + o.Connector}
	}
	for _, from := range folders {
		err := fs.WalkDir(templates, from, func(p string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			text, err := templates.ReadFile(p)
			if err != nil {
				return err
			}
			name, raw := strings.CutSuffix(strings.TrimPrefix(p, from+"/"), ".tmpl")
			if name, err = expand(name, values); err == nil && raw {
				var s string
				s, err = expand(string(text), values)
				text = []byte(s)
			}
			files[name], names = text, append(names, name)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("cannot write the template of %s: %w", o.Language, err)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		to := filepath.Join(o.Dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return nil, err
		}
		if err := os.WriteFile(to, files[name], 0o644); err != nil { //nolint:gosec // a source file, for its author's group to read
			return nil, err
		}
	}
	return names, nil
}

var placeholder = regexp.MustCompile(`\[\[\.(.*?)\]\]`)

func expand(text string, values map[string]string) (string, error) {
	var err error
	out := placeholder.ReplaceAllStringFunc(text, func(p string) string {
		v, known := values[placeholder.FindStringSubmatch(p)[1]]
		if !known {
			err = fmt.Errorf("unknown placeholder %s", p)
		}
		return v
	})
	return out, err
}
