package cli

import (
	"bytes"
	"regexp"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
)

// A login in the environment's address is used, and shown by no help.
func TestHelpShowsNoLogin(t *testing.T) {
	t.Setenv("MILLRACE_URL", "http://alice:geheim@127.0.0.1:1")
	var out bytes.Buffer
	for _, args := range [][]string{{"--help"}, {"connector", "list", "--help"}, {"connector", "list"}} {
		Main(args, nil, &out, &out)
	}
	if strings.Contains(out.String(), "geheim") || !strings.Contains(out.String(), "no node answers at http://127.0.0.1:1") {
		t.Error(out.String())
	}
}

func TestHelpLeadsWithPipelines(t *testing.T) {
	var out strings.Builder
	Main([]string{"--help"}, nil, &out, &out)
	_, commands, _ := strings.Cut(out.String(), "Usage:")
	if !regexp.MustCompile(`(?s)\n  function .*\n  pipeline .*\n  node .*\n  connector `).MatchString(commands) {
		t.Errorf("the help does not list pipelines and functions first:\n%s", out.String())
	}
}

// go install module@v1.2.3 sets no variables, and the binary still knows what it is.
func TestInstalledVersion(t *testing.T) {
	t.Parallel()
	info := &debug.BuildInfo{
		Main:     debug.Module{Version: "v1.2.3"},
		Settings: []debug.BuildSetting{{Key: "vcs.revision", Value: "abc"}},
	}
	if v, c := installed(info, unbuilt, uncommitted); v != "1.2.3" || c != "abc" {
		t.Errorf("%s (%s)", v, c)
	}
	if v, c := installed(info, "2.0.0", "def"); v != "2.0.0" || c != "def" {
		t.Errorf("what the build has set is gone: %s (%s)", v, c)
	}
	if v, _ := installed(&debug.BuildInfo{Main: debug.Module{Version: "(devel)"}}, unbuilt, uncommitted); v != unbuilt {
		t.Errorf("a build of a working copy: %s", v)
	}
	untagged := &debug.BuildInfo{Main: debug.Module{Version: "v0.0.0-20270103160553-654d71e4ce02"}}
	if _, c := installed(untagged, unbuilt, uncommitted); c != "654d71e4ce02" {
		t.Errorf("the commit of an installation from a branch is %s", c)
	}
	other := &debug.BuildInfo{
		Main: debug.Module{Path: "example.com/lines", Version: "v9.0.0"},
		Deps: []*debug.Module{{Path: module, Version: "v1.2.3"}},
	}
	if v, c := installed(other, unbuilt, uncommitted); v != "1.2.3" || !strings.Contains(c, "example.com/lines") {
		t.Errorf("as a library: %s (%s)", v, c)
	}
	other.Deps[0].Replace = &debug.Module{Path: "../millrace"}
	if v, _ := installed(other, unbuilt, uncommitted); v != unbuilt {
		t.Errorf("as a library from a working copy: %s", v)
	}
}

func TestUsageErrorsExitWith2(t *testing.T) {
	t.Parallel()
	wrong := []string{
		"conector list", "connector puase shop", "connector puase --help", "connector pause", "help conector",
		"help connector puase", "apply", "apply -f no-such-file", "connector create -f no-such-file", "completion fsh",
		"connector restart x --only-failed --task 1", "verify table --source a --sink b --chunk-rows -1",
		"verify table --source oracle://h/d --sink b", "node --roles nonsense", "topic tail x --limit many",
	}
	eachCommand(newRoot(), func(cmd *cobra.Command) {
		path := strings.TrimPrefix(cmd.CommandPath(), "millrace")
		wrong = append(wrong, path+" --no-such-flag")
		if cmd.HasSubCommands() {
			wrong = append(wrong, path+" no-such-command")
		}
		if cmd.HasParent() && !cmd.Runnable() {
			wrong = append(wrong, path)
		}
		if cmd.Runnable() && cmd.Args == nil && !strings.Contains(cmd.Use, "…") && !strings.Contains(cmd.Use, "...") {
			t.Errorf("%s ignores extra arguments", cmd.CommandPath())
		}
	})
	run := func(args string) (int, string) {
		var out bytes.Buffer
		code := Main(strings.Fields("--url=http://127.0.0.1:1 "+args), strings.NewReader(""), &out, &out)
		return code, out.String()
	}
	for _, args := range wrong {
		if code, out := run(args); code != 2 {
			t.Errorf("%s: exit code %d: %s", args, code, out)
		}
	}
	for args, want := range map[string]string{
		"": "Usage", "connector --help": "pause", "help connector pause": "Pause", "completion bash": "bash completion",
		"--version": "millrace version " + Version + " (", "version --json": `"version": "` + Version,
	} {
		if code, out := run(args); code != 0 || !strings.Contains(out, want) {
			t.Errorf("%s: exit code %d: %s", args, code, out)
		}
	}
	if code, out := run("health --json"); code != 5 || !strings.Contains(out, `"ready": false`) {
		t.Errorf("health: exit code %d: %s", code, out)
	}
}

func TestHintsAboutFiles(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	code := Main([]string{"apply", "p.yaml"}, nil, &out, &out)
	if code != 2 || !strings.Contains(out.String(), "millrace apply -f p.yaml") {
		t.Errorf("exit code %d: %s", code, &out)
	}
	if got := schemesOf([]api.PipelineSystem{{Scheme: "s3", Aliases: []string{"s3a", "file"}}}); got != "s3://, file://" {
		t.Errorf("the schemes are %s", got)
	}
}
