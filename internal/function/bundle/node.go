package bundle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/millrace/millrace/internal/function/runtimes"
)

func (b *builder) buildNode(ctx context.Context) (map[string]string, error) {
	fmt.Fprintf(b.Log, "building with npm for Node.js %s on %s\n", b.target[runtimes.Node], b.target[runtimes.Platform])
	if err := b.copyNodeProject(); err != nil {
		return nil, err
	}
	native := b.isNative(ctx, runtimes.Node)
	if err := b.installModules(ctx, native); err != nil {
		return nil, err
	}
	if err := os.RemoveAll(filepath.Join(b.out, ".npmrc")); err != nil { // it can hold a token
		return nil, err
	}
	runtime, err := b.nodeRuntime(native)
	if err != nil {
		return nil, err
	}
	command, err := b.nodeCommand()
	return map[string]string{commandKey: command, runtimes.Key: runtime}, err
}

func (b *builder) copyNodeProject() (err error) {
	if err = b.copySources("node_modules"); err == nil && b.has(".npmrc") {
		err = copyFile(filepath.Join(b.Dir, ".npmrc"), filepath.Join(b.out, ".npmrc"))
	}
	if err == nil && !b.has("package.json") {
		err = os.WriteFile(filepath.Join(b.out, "package.json"), []byte("{}"), 0o644)
	}
	if err == nil && !b.has(sdkDir) {
		err = b.writeSDK("typescript", filepath.Join(b.out, sdkDir))
	}
	return err
}

// installModules builds with all dependencies, and keeps those that the workers need.
func (b *builder) installModules(ctx context.Context, native bool) (err error) {
	npm := func(dir string, args ...string) {
		if err == nil {
			_, err = run(ctx, filepath.Join(b.out, dir), nil, append([]string{"npm", "--no-audit", "--no-fund"}, args...)...)
		}
	}
	install := func(args ...string) {
		if err == nil {
			err = b.reuse(b.npmInputs(ctx, args), npmFiles, func() error {
				npm(".", append([]string{"install"}, args...)...)
				return err
			})
		}
	}
	install("--include=dev", "millrace@file:./"+sdkDir)
	npm(".", "run", "build", "--if-present")
	npm(sdkDir, "pkg", "delete", "scripts", "devDependencies")
	if native {
		npm(".", "prune", "--omit=dev")
		return err
	}
	system, processor, _ := strings.Cut(strings.Replace(b.target[runtimes.Platform], "amd64", "x64", 1), "/")
	libc := "glibc"
	if b.target[runtimes.Glibc] == "" {
		libc = "musl"
	}
	err = errors.Join(err, os.RemoveAll(filepath.Join(b.out, "node_modules")))
	install("--omit=dev", "--ignore-scripts", "--os="+system, "--cpu="+processor, "--libc="+libc)
	return err
}

// npmFiles are the parts of a project that npm install reads and writes.
var npmFiles = []string{"package.json", "package-lock.json", "npm-shrinkwrap.json", sdkDir, "node_modules"}

// localPackage matches a version in package.json that is a path.
var localPackage = regexp.MustCompile(`^(file:|link:|[.~]?\.?/)`)

// npmInputs are unknown if the installation runs the project's scripts, or uses its other folders.
func (b *builder) npmInputs(ctx context.Context, args []string) *inputs {
	in, here := b.newInputs(runtimes.Node, "NPM_CONFIG_"), runtimes.Detect(ctx)
	in.addText(append(args, here[runtimes.Platform], here[runtimes.Node], here[runtimes.Glibc])...)
	for _, name := range append([]string{".npmrc"}, npmFiles...) {
		in.addFiles(filepath.Join(b.out, name))
	}
	var manifest struct {
		Scripts, Dependencies, DevDependencies, OptionalDependencies map[string]string
		Workspaces                                                   any
	}
	text, err := os.ReadFile(filepath.Join(b.out, "package.json"))
	in.unknown = in.unknown || err != nil || json.Unmarshal(text, &manifest) != nil || manifest.Workspaces != nil ||
		exists(b.out, "binding.gyp")
	for _, script := range []string{"preinstall", "install", "postinstall", "prepublish", "prepare"} {
		in.unknown = in.unknown || manifest.Scripts[script] != ""
	}
	for _, list := range []map[string]string{
		manifest.Dependencies, manifest.DevDependencies, manifest.OptionalDependencies,
	} {
		for name, version := range list {
			in.unknown = in.unknown || name != "millrace" && localPackage.MatchString(version)
		}
	}
	return in
}

// nodeRuntime returns the bundle's needs. Only an addon ties it to a version of Node.js.
func (b *builder) nodeRuntime(native bool) (string, error) {
	node := "node"
	err := filepath.WalkDir(b.out, func(path string, _ fs.DirEntry, err error) error {
		if filepath.Ext(path) == ".node" {
			node = "node=" + b.target[runtimes.Node]
		}
		if dir, name := filepath.Split(path); name == "binding.gyp" && !native && !exists(dir, "prebuilds") {
			return fmt.Errorf("package %s compiles an addon: deploy from a machine like the workers", filepath.Base(dir))
		}
		return err
	})
	return "platform=" + b.target[runtimes.Platform] + "," + node, err
}

func (b *builder) nodeCommand() (string, error) {
	if b.Handler != "" {
		return nodeHandlerCommand + quote(b.Handler), nil
	}
	var manifest struct{ Main string }
	text, err := os.ReadFile(filepath.Join(b.out, "package.json"))
	if err = errors.Join(err, json.Unmarshal(text, &manifest)); err != nil {
		return "", err
	}
	for _, file := range []string{manifest.Main, "dist/main.js", "index.js"} {
		if file != "" && exists(b.out, file) {
			return "node " + quote(file), nil
		}
	}
	return "", errors.New(`the file that calls serve is missing: name it as "main" in package.json`)
}
