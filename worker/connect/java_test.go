package connect

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
)

func TestCheckJavaRefusesOldReleases(t *testing.T) {
	for answer, want := range map[string]error{
		`openjdk full version "1.8.0_412-b08"`: errNoJava,
		`openjdk full version "21.0.10+7-LTS"`: errNoJava,
		`openjdk full version "25.0.3+9-LTS"`:  nil,
		`java full version "26+35"`:            nil,
		"unknown":                              nil,
	} {
		home := t.TempDir()
		t.Setenv("JAVA_HOME", home)
		script := []byte("#!/bin/sh\necho '" + answer + "' >&2\n")
		java := filepath.Join(home, "bin", "java")
		if err := errors.Join(os.Mkdir(filepath.Dir(java), 0o700), os.WriteFile(java, script, 0o700)); err != nil {
			t.Fatal(err)
		}
		if err := checkJava(t.Context()); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", answer, err, want)
		}
	}
}
