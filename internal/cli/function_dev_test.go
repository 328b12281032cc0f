package cli

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// What is shown of a record in a terminal, and elsewhere.
func TestDevShows(t *testing.T) {
	t.Parallel()
	const row = `{"data":[{"id":"1","name":"王小明","email":"ann@example.com","city":"Berlin","note":null}],"database":"shop","es":1700000000000,"mysqlType":{"id":"int"},"table":"customers","type":"INSERT"}`
	in := kafka.Fetched{Topic: "shop", Partition: 2, Offset: 17, Key: []byte("1"), Value: []byte(row), TimestampMS: 1_700_000_000_000}
	with := func(change func(*kafka.Message)) pipe.Outcome {
		m := kafka.Message{Key: in.Key, Value: in.Value}
		change(&m)
		return pipe.Outcome{Action: pipe.Replace, Records: []kafka.Message{m}}
	}
	masked := with(func(m *kafka.Message) {
		m.Value = []byte(strings.Replace(strings.Replace(row, "ann@example.com", "***", 1), `"note":null`, `"seen":true`, 1))
	})
	long := strings.Repeat("a long text ", 20)
	cases := []struct {
		name string
		in   kafka.Fetched
		out  pipe.Outcome
	}{
		{"a function that returns what it got, as SDKs do, has kept it", in, with(func(*kafka.Message) {})},
		{"fields that changed, with those beside them", in, masked},
		{"dropped", in, pipe.Outcome{Action: pipe.Drop}},
		{"failed, with a reason of several lines", in, pipe.Outcome{Action: pipe.Fail, Reason: "ValueError: no such column\n  at line 3"}},
		{"may pass later", in, pipe.Outcome{Action: pipe.Fail, Retriable: true, Reason: "the service is away"}},
		{"routed, with a header", in, with(func(m *kafka.Message) {
			m.Topic, m.Headers = "shop.big", []kafka.Header{{Key: "why", Value: []byte("size")}}
		})},
		{"split", in, pipe.Outcome{Action: pipe.Replace, Records: []kafka.Message{{Key: in.Key, Value: []byte(`{"n":1}`)}, {Topic: "other", Value: []byte("no JSON \x1b[2J")}}}},
		{"a tombstone that got a value", kafka.Fetched{Topic: "shop", Key: []byte{0xff, 1}}, with(func(m *kafka.Message) { m.Key, m.Value = []byte{0xff, 1}, []byte("x") })},
		{"a long text that differs late", kafka.Fetched{Topic: "shop", Value: []byte(`{"t":"` + long + `here"}`)}, pipe.Outcome{Action: pipe.Replace, Records: []kafka.Message{{Value: []byte(`{"t":"` + long + `there"}`)}}}},
	}
	var out bytes.Buffer
	for _, width := range []int{100, 0} {
		s := newScreen(&out, &out, false, false)
		s.width = width
		for _, x := range cases {
			fmt.Fprintf(&out, "# %s\n", x.name)
			s.record(&x.in, &x.out)
		}
	}
	fmt.Fprintln(&out, "# as JSON")
	newScreen(&out, &out, true, false).record(&in, &masked)
	testkit.Golden(t, "testdata/dev.txt", out.String())
}

// A busy topic does not flood a terminal, and says what was left out.
func TestDevCountsWhatItLeavesOut(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	s := newScreen(&out, &out, false, false)
	s.width = 100
	for i := range perSecond + 30 {
		s.record(&kafka.Fetched{Topic: "t", Offset: int64(i), Value: []byte("v")}, &pipe.Outcome{Action: pipe.Drop})
	}
	s.second()
	if lines := strings.Count(out.String(), "\n"); lines != perSecond+1 || !strings.Contains(out.String(), "30 dropped") {
		t.Errorf("%d lines:\n%s", lines, &out)
	}
}

// safeBuffer is read while it is written.
type safeBuffer struct {
	mu sync.Mutex // guards: b
	b  bytes.Buffer
}

func (b *safeBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

// take waits until there is some text, and returns all up to it.
func (b *safeBuffer) take(t *testing.T, want string) string {
	t.Helper()
	for deadline := testkit.Deadline(time.Minute); ; time.Sleep(20 * time.Millisecond) {
		b.mu.Lock()
		before, _, found := strings.Cut(b.b.String(), want)
		if found {
			b.b.Next(len(before) + len(want))
		}
		rest := b.b.String()
		b.mu.Unlock()
		if found {
			return before + want
		}
		if time.Now().After(deadline) {
			t.Fatalf("there is no %q in:\n%s", want, rest)
		}
	}
}

// A function is built and started anew when its file changes, and the records go through it again. One that is wrong leaves the one before at work.
func TestDevReloads(t *testing.T) {
	testkit.Integration(t, "Python and Node.js")
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	for language, x := range map[string]struct {
		// install makes the project ready, and returns the command to give, if one is needed.
		install             func(t *testing.T, dir string) []string
		source, fails, says string
	}{
		"python": {func(t *testing.T, _ string) []string {
			t.Helper()
			python := testkit.Program(t, filepath.Join(cmp.Or(os.Getenv("MILLRACE_CACHE"), filepath.Join(root, ".cache")), "venv/bin/python3"))
			return []string{"--env", "PYTHONPATH=" + filepath.Join(root, "sdk/python/src"), python + " mask_emails.py"}
		}, "mask_emails.py", "the function does not start", "SyntaxError"},
		"typescript": {func(t *testing.T, dir string) []string {
			t.Helper()
			testkit.Program(t, "npm")
			installTypeScript(t, root, dir)
			return nil
		}, "src/handler.ts", "npm run --silent build", "error TS"},
	} {
		t.Run(language, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "it")
			var made bytes.Buffer
			if code := Main([]string{"function", "new", "mask-emails", "--lang", language, "--dir", dir}, nil, &made,
				&made); code != 0 {
				t.Fatal(made.String())
			}
			command := x.install(t, dir)
			t.Chdir(dir)
			ctx, stop := context.WithCancel(t.Context())
			cmd, out := newRoot(), &safeBuffer{}
			cmd.SetArgs(append([]string{"function", "dev", "--samples", "samples.jsonl"}, command...))
			cmd.SetOut(out)
			cmd.SetErr(out)
			ended := make(chan error, 1)
			go func() { ended <- cmd.ExecuteContext(ctx) }()
			defer func() {
				stop()
				if err := <-ended; err != nil {
					t.Error(err)
				}
			}()
			source, err := os.ReadFile(x.source)
			if err != nil {
				t.Fatal(err)
			}
			edit := func(text string) {
				t.Helper()
				if err := os.WriteFile(x.source, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			out.take(t, "mask-emails 0.1.0 of ")
			out.take(t, `~ row.email: "ann@example.com" → "***"`)
			edit(strings.Replace(string(source), `"***"`, `"+++"`, 1))
			out.take(t, x.source+" changed: mask-emails 0.1.0 of ")
			out.take(t, `~ row.email: "ann@example.com" → "+++"`)
			edit(string(source) + "\n)")
			out.take(t, x.source+" changed: ")
			out.take(t, x.fails)
			if said := out.take(t, "stays in use"); !strings.Contains(said, x.says) {
				t.Errorf("it says\n%s", said)
			}
			edit(string(source))
			out.take(t, `~ row.email: "ann@example.com" → "***"`)
		})
	}
}

func TestDevFindsProjects(t *testing.T) {
	for name, x := range map[string]struct {
		files map[string]string
		want  string
	}{
		"nothing":    {map[string]string{"x.py": "print()"}, "has no function in Go, Python or TypeScript"},
		"go":         {map[string]string{"main.go": "package main"}, "[go build -o {built} .] [{built}]"},
		"python":     {map[string]string{"a.py": "@function(name='a')", "test_a.py": "from a import handle", ".venv/bin/python": ""}, "[] [.venv/bin/python a.py]"},
		"two":        {map[string]string{"a.py": "@function(name='a')", "b.py": "@function(name='b')"}, "this folder has several functions, a.py, b.py: give the command that starts one of them, such as 'python3 a.py'"},
		"typescript": {map[string]string{"package.json": `{"scripts":{"build":"tsc"}}`}, "[npm run --silent build] [node dist/main.js]"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			for name, text := range x.files {
				if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			p, err := findProject(t.Context(), ".", "", "", "")
			got := fmt.Sprint(err)
			if err == nil {
				defer p.close()
				got = fmt.Sprint(p.build, p.run)
			}
			if !strings.Contains(got, x.want) {
				t.Errorf("%s, want %s", got, x.want)
			}
		})
	}
}
