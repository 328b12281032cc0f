package systest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// fileBlock is a Go file of a guide. Its first line names it.
var fileBlock = regexp.MustCompile("(?ms)^```go\n// (\\S+)\n(.*?)^```$")

// TestGoConnectorGuide builds the guide's module outside the repository, runs its test, and has its source and sink
// copy a log while their node is killed.
func TestGoConnectorGuide(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 8*time.Minute)
	defer cancel()
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	page, err := os.ReadFile("../../../docs/guides/go-connectors.md")
	if err != nil {
		t.Fatal(err)
	}
	files := fileBlock.FindAllStringSubmatch(string(page), -1)
	for _, f := range files {
		write(f[1], f[2])
	}
	if len(files) != 4 {
		t.Errorf("the guide has %d files, want 4", len(files))
	}
	// A workspace does what replace does, and finds what the other tests have compiled.
	repository, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	mod, err := os.ReadFile(filepath.Join(repository, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	version := regexp.MustCompile(`(?m)^go .*$`).FindString(string(mod))
	write("go.mod", "module example.com/weblog\n\n"+version+"\n")
	write("go.work", fmt.Sprintf("%s\n\nuse (\n\t.\n\t%s\n)\n", version, repository))
	own := filepath.Join(dir, "millrace")
	for _, args := range [][]string{{"test", "-vet=off", "./..."}, {"build", "-tags", "grpcnotrace", "-o", own, "."}} {
		cmd := exec.CommandContext(ctx, "go", args...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "CGO_ENABLED=0", "GOWORK="+filepath.Join(dir, "go.work"))
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}

	f, cluster := begin(t, 1, &fleet.Fleet{Bin: own, Dir: t.TempDir(), Args: []string{"--brokers", embeddedBroker(t)}})
	from, to := filepath.Join(dir, "access.log"), filepath.Join(dir, "archive.log")
	write("access.log", "")
	for _, c := range guide(t, "go-connectors.md",
		map[string]string{"/var/log/nginx/access.log": from, "/srv/archive.log": to}) {
		create(ctx, t, cluster, c.Name, c.Config)
	}
	log, err := os.OpenFile(from, os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	want := ""
	for n := range 2 {
		for i := range 1000 {
			line := fmt.Sprintf("GET /%d/%d\n", n, i)
			want += line
			if _, err := log.WriteString(line); err != nil {
				t.Fatal(err)
			}
		}
		testkit.Eventually(t, time.Minute, "the archive has all lines", func() error {
			// A batch may come again after the kill.
			got, err := os.ReadFile(to)
			if err != nil {
				return err
			}
			seen := map[string]bool{}
			once := ""
			for line := range strings.Lines(string(got)) {
				if !seen[line] {
					seen[line] = true
					once += line
				}
			}
			if once != want {
				return fmt.Errorf("%d of %d bytes", len(once), len(want))
			}
			return nil
		})
		if n == 0 {
			f.Nodes[0].Kill()
			if err := f.Nodes[0].Start(); err != nil {
				t.Fatal(err)
			}
			if err := f.Nodes[0].WaitReady(ctx); err != nil {
				t.Fatal(err)
			}
		}
	}
}
