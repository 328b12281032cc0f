package connect

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
)

// javaRelease is the release for which the host is compiled.
const javaRelease = 25

var (
	errNoJava = fmt.Errorf("plugin.path needs Java %d or later: install it, or set JAVA_HOME to its directory",
		javaRelease)
	fullVersion = regexp.MustCompile(`full version "(\d+)[^"]*"`)
)

func findJava() (string, error) {
	if home := os.Getenv("JAVA_HOME"); home != "" {
		return filepath.Join(home, "bin", "java"), nil
	}
	path, err := exec.LookPath("java")
	if err != nil {
		return "", errNoJava
	}
	return path, nil
}

// checkJava fails if Java is missing or too old for the host. It accepts a version that it cannot read.
func checkJava(ctx context.Context) error {
	java, err := findJava()
	if err != nil {
		return err
	}
	out, _ := exec.CommandContext(ctx, java, "-fullversion").CombinedOutput() // the host's start reports a failure
	if found := fullVersion.FindSubmatch(out); found != nil {
		if release, _ := strconv.Atoi(string(found[1])); release < javaRelease {
			return fmt.Errorf("%s has the %s, but %w", java, found[0], errNoJava)
		}
	}
	return nil
}
