//go:build lake

package icetest

import (
	"bufio"
	"bytes"
	"context"
	"embed"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

//go:embed *.java
var sources embed.FS

// Java returns the command that runs one of this package's Java programs in a folder. It uses the
// JVM that tools/install has put beside the jars.
func Java(ctx context.Context, t testing.TB, folder, jars, program string, args ...string) *exec.Cmd {
	t.Helper()
	source, err := sources.ReadFile(program + ".java")
	if err == nil {
		err = os.WriteFile(filepath.Join(folder, program+".java"), source, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
	words := []string{"-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx1g", "-cp", folder + ":" + jars + "/*"}
	for _, name := range []string{"lang", "lang.invoke", "net", "nio", "util"} {
		words = append(words, "--add-opens=java.base/java."+name+"=ALL-UNNAMED")
	}
	words = append(words, "--add-opens=java.base/sun.nio.ch=ALL-UNNAMED",
		"--add-opens=java.base/sun.util.calendar=ALL-UNNAMED", program+".java")
	cmd := exec.CommandContext(ctx, filepath.Join(jars, "../java/bin/java"), append(words, args...)...)
	cmd.Dir = folder
	return cmd
}

// Spark is a JVM with Spark and Iceberg's Java library. Its catalog has the name "iceberg".
type Spark struct {
	in  io.Writer
	out *bufio.Scanner
	log string
}

// NewSpark starts a JVM that ends with the test. Spark itself starts with the first SQL statement.
func NewSpark(t testing.TB, catalog map[string]string) *Spark {
	t.Helper()
	var args []string
	for key, value := range catalog {
		args = append(args, key+"="+value)
	}
	cmd := Java(t.Context(), t, t.TempDir(), Tool(t, "spark"), "Lake", args...)
	log, err := os.Create(filepath.Join(cmd.Dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	cmd.Stderr = log
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context kills it
	return &Spark{in, bufio.NewScanner(out), log.Name()}
}

// SQL runs a statement in Spark, and returns the rows with tabs between their values.
func (s *Spark) SQL(statement string) ([]string, error) { return s.ask("sql " + statement) }

// Scan reads columns of a table with Iceberg's Java library, and returns rows like SQL.
func (s *Spark) Scan(table string, columns ...string) ([]string, error) {
	return s.ask("scan " + table + " " + strings.Join(columns, " "))
}

func (s *Spark) ask(command string) (rows []string, err error) {
	_, err = fmt.Fprintln(s.in, command)
	for err == nil && s.out.Scan() {
		switch kind, text, _ := strings.Cut(s.out.Text(), " "); kind {
		case "row":
			rows = append(rows, text)
		case "done":
			return rows, nil
		case "failed":
			return nil, errors.New(text)
		}
	}
	log, _ := os.ReadFile(s.log)
	return nil, fmt.Errorf("the JVM has ended:\n%s", bytes.TrimSpace(log[max(0, len(log)-4000):]))
}
