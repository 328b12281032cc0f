package scaffold

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/proto/connector"
	"github.com/millrace/millrace/proto/transform"
)

// copied is the folder of a project that has the SDK.
const copied = "millrace-sdk"

// goModule makes the copied packages a module of the same name, so that a later version can take
// its place. It requires the versions that the copied code was generated for.
const goModule = `module github.com/millrace/millrace

go 1.27

require (
	google.golang.org/grpc v1.86.0
	google.golang.org/protobuf v1.36.12
)
`

// sdk returns where the project finds the SDK of its language, as its build files name it. Unless
// the user has named a checkout, it adds a copy of the SDK to files.
func (o Options) sdk(files map[string][]byte) (string, error) {
	if o.SDK != "" {
		sdk, err := filepath.Abs(o.SDK)
		if err != nil {
			return "", err
		}
		here := filepath.Join(sdk, o.Language)
		if _, err := os.Stat(here); err != nil {
			return "", fault.New(fault.Invalid, "there is no SDK in %s: set --sdk to the folder sdk of Millrace's sources", here)
		}
		if o.Language == "go" {
			here = filepath.Dir(sdk) // the module
		}
		return filepath.ToSlash(here), nil
	}
	if o.Language != "go" {
		return "./" + copied, copyInto(files, copied, o.Sources, o.Language)
	}
	files[copied+"/go.mod"] = []byte(goModule)
	if o.Connector != "" {
		return "./" + copied, errors.Join(
			copyInto(files, copied+"/sdk/go/connector", o.Sources, "go/connector"),
			copyInto(files, copied+"/proto/connector", connector.Files, "."),
			copyInto(files, copied+"/connectors", connectors.Files, "."))
	}
	return "./" + copied, errors.Join(
		copyInto(files, copied+"/sdk/go", o.Sources, "go"),
		copyInto(files, copied+"/proto/transform", transform.Files, "."))
}

// copyInto adds the files below a folder to those of the project, without tests.
func copyInto(files map[string][]byte, to string, from fs.FS, folder string) error {
	return fs.WalkDir(from, folder, func(p string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() || strings.HasSuffix(p, "_test.go") {
			return err
		}
		text, err := fs.ReadFile(from, p)
		files[path.Join(to, strings.TrimPrefix(p, folder+"/"))] = text
		return err
	})
}
