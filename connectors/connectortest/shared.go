package connectortest

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// Wrong is a config that must be refused.
type Wrong struct {
	Key    string            // that the refusal is bound to
	Config map[string]string // what differs from a good config
	Login  bool
	Says   string // part of the message
}

// checkConfigs tries wrong configs: what is wrong is named by its key; a refused login too, without the password, and not as something that passes. open tries to
// work with a config.
func checkConfigs(t *testing.T, class string, good map[string]string, wrong []Wrong, open func(config map[string]string) error) {
	t.Helper()
	p, _ := connectors.Lookup(class)
	ctx, cancel := testkit.Context(t, time.Minute)
	defer cancel()
	for _, w := range wrong {
		config := maps.Clone(good)
		maps.Copy(config, w.Config)
		_, problems := p.Spec.Parse(config)
		if len(problems) == 0 && p.Validate != nil {
			problems = p.Validate(ctx, config)
		}
		named := false
		for _, p := range problems { // one may concern two keys, such as a user and a password
			named = named || p.Key == w.Key
			if !named && len(problems) == 1 || !strings.Contains(p.Message, w.Says) {
				t.Errorf("%v: %s: %s; want a problem of %s that says %q", w.Config, p.Key, p.Message, w.Key, w.Says)
			}
		}
		if !named && (!w.Login || len(problems) > 0) { // some logins are first tried when there is something to do
			t.Errorf("%v: problems %v, want one of %s", w.Config, problems, w.Key)
		}
		if !w.Login {
			continue
		}
		err := open(config)
		if err == nil || connectors.IsRetriable(err) || !named && !strings.Contains(err.Error(), w.Says) {
			t.Errorf("%s: a refused login: %v, want an error that does not pass", w.Key, err)
		}
		if shown := fmt.Sprint(problems, err); strings.Contains(shown, "wrong-secret") {
			t.Errorf("the password is shown: %s", shown)
		}
	}
}

// beside has a case run beside others, if it may.
func beside(may bool, run func(*testing.T)) func(*testing.T) {
	if !may {
		return run
	}
	return func(t *testing.T) {
		t.Parallel()
		run(t)
	}
}

// childJob is the variable that tells a child what to do.
const childJob = "MILLRACE_CONNECTORTEST"

// kill runs the test binary again, for the same connector, with a job that ends at a step by SIGKILL; no step: it ends by itself.
func kill(t *testing.T, step string, job any) {
	t.Helper()
	name := strings.Split(t.Name(), "/")
	name = name[:len(name)-1] // the case is a child's own business
	for i, part := range name {
		name[i] = "^" + regexp.QuoteMeta(part) + "$"
	}
	b, err := json.Marshal(job)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run", strings.Join(name, "/"), "-test.timeout", "60s")
	// A killed child cannot delete its temporary files.
	temporary, err := os.MkdirTemp("", "child") //nolint:usetesting // a socket's path must be short
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(temporary)
	cmd.Env = append(os.Environ(), childJob+"="+string(b), "TMPDIR="+temporary)
	out, err := cmd.CombinedOutput()
	killed := cmd.ProcessState != nil && cmd.ProcessState.Sys().(syscall.WaitStatus).Signal() == syscall.SIGKILL
	if killed != (step != "") || err != nil && !killed {
		t.Fatalf("kill at %q: %v\n%s", step, err, out)
	}
}
