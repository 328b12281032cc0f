package main

import (
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestSample gives TestSuitesShareSubtests something to select.
func TestSample(t *testing.T) {
	if os.Getenv("SUITES_SAMPLE") == "" {
		return
	}
	for _, name := range []string{"mysql/calm", "mysql/crash", "postgres/calm", "postgres/crash", "a.b", "axb"} {
		t.Run(name, func(*testing.T) {})
	}
}

// Go itself decides which tests the patterns select. Each subtest must run at least once. For
// */crash, Go also runs a.b and axb, because it cannot know that they have no subtests.
func TestSuitesShareSubtests(t *testing.T) {
	suites := []suite{
		{name: "rest", tests: selection{"p": "TestSample"}},
		{name: "kills", raced: selection{"p": "TestSample/*/crash"}},
		{name: "few", tests: selection{"p": "TestSample/mysql/calm TestSample/a.b", "other": all}},
	}
	want := map[string][]string{
		"rest": {"axb", "postgres/calm"}, "few": {"a.b", "mysql/calm"},
		"kills": {"a.b", "axb", "mysql/crash", "postgres/crash"},
	}
	for _, s := range suites {
		f := newFilter(s.claims("p"), "p", suites)
		cmd := exec.Command(os.Args[0], "-test.v", "-test.run="+goPattern(f.run), "-test.skip="+goPattern(f.skip))
		cmd.Env = append(os.Environ(), "SUITES_SAMPLE=1")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		var got []string
		for _, match := range regexp.MustCompile(`--- PASS: TestSample/(\S+)`).FindAllStringSubmatch(string(out), -1) {
			got = append(got, match[1])
		}
		slices.Sort(got)
		if !slices.Equal(got, want[s.name]) {
			t.Errorf("%s runs %q, want %q", s.name, got, want[s.name])
		}
	}
}

func TestPackageLeavesOutNamedTests(t *testing.T) {
	files := tree{files: []string{"a/a_test.go", "a/b/b_test.go", "ab/c_test.go", "a/m/go.mod", "a/m/n/n_test.go"}}
	whole := suite{raced: selection{"a/...": all}}
	runs := planRuns(files, whole, []suite{whole, {byMake: selection{"a/b": "TestX TestY/z"}}})
	if len(runs) != 2 || runs[1].module != "a/m" || !slices.Equal(runs[0].raced, []string{"a", "a/b"}) {
		t.Fatalf("the runs are %+v", runs)
	}
	f := runs[0].filters["a/b"]
	if run, skip := goPattern(f.run), goPattern(f.skip); run != "" || skip != "^TestX$|^TestY$/^z$" {
		t.Errorf("-run %q -skip %q", run, skip)
	}
}

func TestNamedTestsMustPass(t *testing.T) {
	names := selection{"p": "TestA TestB/x* TestSkipped TestA/renamed"}.namesIn("p")
	run := moduleRun{filters: map[string]filter{"p": {run: names}}}
	var times strings.Builder
	for _, line := range []string{"p\tTestA\tpass", "p\tTestB/xy\tpass", "p\tTestSkipped\tskip", "q\tTestSkipped\tpass"} {
		times.WriteString("1.0\t\t" + modulePath + "/" + line + "\n")
	}
	const want = "TestSkipped in p was skipped or does not exist\nTestA/renamed in p was skipped or does not exist"
	if err := run.requirePassed(times.String()); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}
