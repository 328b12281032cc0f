package main

import (
	"fmt"
	"strings"
	"testing"
)

// stream is what go test prints for two packages. TestSlow is held back by t.Parallel for 50 s.
const stream = `# what go test prints beside its events
{"Time":"2026-01-01T00:00:00Z","Action":"start","Package":"shop/a"}
{"Time":"2026-01-01T00:01:00Z","Action":"run","Package":"shop/a","Test":"TestSlow"}
{"Time":"2026-01-01T00:01:00Z","Action":"output","Package":"shop/a","Test":"TestSlow","Output":"=== RUN   TestSlow\n"}
{"Time":"2026-01-01T00:01:01Z","Action":"pause","Package":"shop/a","Test":"TestSlow"}
{"Time":"2026-01-01T00:01:01Z","Action":"run","Package":"shop/a","Test":"TestQuiet"}
{"Time":"2026-01-01T00:01:01Z","Action":"output","Package":"shop/a","Test":"TestQuiet","Output":"  q_test.go:7: well\n"}
{"Time":"2026-01-01T00:01:02Z","Action":"pass","Package":"shop/a","Test":"TestQuiet"}
{"Time":"2026-01-01T00:01:51Z","Action":"cont","Package":"shop/a","Test":"TestSlow"}
{"Time":"2026-01-01T00:01:53Z","Action":"pass","Package":"shop/a","Test":"TestSlow"}
{"Time":"2026-01-01T00:01:53Z","Action":"output","Package":"shop/a","Output":"PASS\n"}
{"Time":"2026-01-01T00:01:53Z","Action":"output","Package":"shop/a","Output":"processor time 7.00 0.25\n"}
{"Time":"2026-01-01T00:01:53Z","Action":"output","Package":"shop/a","Output":"ok  \tshop/a\t113.0s\n"}
{"Time":"2026-01-01T00:01:53Z","Action":"pass","Package":"shop/a"}
`

func report(t *testing.T, in string) (printed, times string, err error) {
	t.Helper()
	var out strings.Builder
	s := newSuite(&out)
	for line := range strings.Lines(in) {
		s.read(line)
	}
	s.summary(options{slowest: 1})
	return out.String(), s.times(), s.verdict()
}

func TestPassed(t *testing.T) {
	printed, times, err := report(t, stream)
	if err != nil {
		t.Error(err)
	}
	want := `# what go test prints beside its events
ok  	shop/a	53.000s

slowest tests:
    3.0 s  shop/a TestSlow

2 passed, 0 failed, 0 skipped
`
	if printed != want {
		t.Errorf("printed %q, want %q", printed, want)
	}
	want = "seconds\tprocessor\tpackage\ttest\tresult\n53.0\t7.2\tshop/a\t\t\n" +
		"3.0\t\tshop/a\tTestSlow\tpass\n1.0\t\tshop/a\tTestQuiet\tpass\n"
	if times != want {
		t.Errorf("times %q, want %q", times, want)
	}
}

// The two subtests wait for 40 s. Then they run for 3 and 4 s, and overlap for 2 s.
func TestWaitingSubtestsDoNotCount(t *testing.T) {
	var in strings.Builder
	for _, e := range [][3]string{
		{"00", "run", "TestA"},
		{"01", "run", "TestA/x"},
		{"01", "pause", "TestA/x"},
		{"01", "run", "TestA/x/y"},
		{"01", "pause", "TestA/x/y"},
		{"41", "cont", "TestA/x"},
		{"42", "cont", "TestA/x/y"},
		{"44", "pass", "TestA/x"},
		{"46", "pass", "TestA/x/y"},
		{"47", "pass", "TestA"},
		{"47", "pass", ""},
	} {
		fmt.Fprintf(&in, `{"Time":"2026-01-01T00:00:%sZ","Action":%q,"Package":"a","Test":%q}`+"\n", e[0], e[1], e[2])
	}
	_, times, err := report(t, in.String())
	want := "\n7.0\t\ta\tTestA\tpass\n4.0\t\ta\tTestA/x/y\tpass\n3.0\t\ta\tTestA/x\tpass\n"
	if err != nil || !strings.HasSuffix(times, want) {
		t.Errorf("times %q, %v; want %q", times, err, want)
	}
}

func TestFailuresCount(t *testing.T) {
	event := func(rest string) string { return `{"Time":"2026-01-01T00:02:00Z","Package":"shop/b",` + rest + "}\n" }
	began := event(`"Action":"run","Test":"TestB"`)
	said := event(`"Action":"output","Test":"TestB","Output":"    testkit.go:1: time=07:48:04 level=INFO msg=x\n"`) +
		event(`"Action":"output","Test":"TestB","Output":"    b_test.go:9: no rows\n"`)
	for name, c := range map[string]struct{ in, prints, fails string }{
		"a failed test": {
			began + said + event(`"Action":"fail","Test":"TestB"`) + event(`"Action":"fail"`),
			"FAILED: shop/b TestB\n    b_test.go:9: no rows\n", "tests failed",
		},
		"a panic": {began + said + event(`"Action":"fail"`), "FAILED: shop/b TestB\n", "tests failed"},
		"an end before a test": {
			event(`"Action":"output","Output":"panic: no port\n"`) + event(`"Action":"fail"`),
			"FAILED: shop/b\n    panic: no port\n", "tests failed",
		},
		"a broken build": {`{"Action":"build-output","Output":"b.go:1: no\n"}` + "\n" + `{"Action":"build-fail"}` +
			"\n", "b.go:1: no\n", "not build"},
		"an early end": {began, "", "before some packages did"},
	} {
		t.Run(name, func(t *testing.T) {
			printed, _, err := report(t, stream+c.in)
			if err == nil || !strings.Contains(err.Error(), c.fails) {
				t.Errorf("verdict %v, want one with %q", err, c.fails)
			}
			if !strings.Contains(printed, c.prints) {
				t.Errorf("%q is not in %q", c.prints, printed)
			}
		})
	}
	if _, _, err := report(t, ""); err == nil {
		t.Error("a run without a test passed")
	}
}

func TestSkipsAreNamed(t *testing.T) {
	printed, _, err := report(t, stream+`{"Action":"run","Package":"c","Test":"TestC"}
{"Action":"output","Package":"c","Test":"TestC","Output":"    c_test.go:5: SKIP: no disk\n"}
{"Action":"skip","Package":"c","Test":"TestC"}
{"Action":"pass","Package":"c"}
`)
	if err != nil || !strings.Contains(printed, "skipped: c TestC\n    c_test.go:5: SKIP: no disk\n") ||
		!strings.Contains(printed, "1 skipped") {
		t.Errorf("%v, %s", err, printed)
	}
}

func TestSkipsAreCountedByReason(t *testing.T) {
	s := newSuite(new(strings.Builder))
	s.read(`{"Action":"run","Package":"a","Test":"TestA"}`)
	s.read(`{"Action":"output","Package":"a","Test":"TestA","Output":"SKIP: needs kafka\n"}`)
	s.read(`{"Action":"skip","Package":"a","Test":"TestA"}`)
	s.read(`{"Action":"pass","Package":"a"}`)
	if got := s.leftOut(); !strings.HasSuffix(got, ": kafka 1\n") {
		t.Errorf("skipped tests: %q", got)
	}
}

func TestCachedPackagesAreMarked(t *testing.T) {
	var printed strings.Builder
	s := newSuite(&printed)
	s.read(`{"Action":"run","Package":"a","Test":"TestA"}`)
	s.read(`{"Action":"pass","Package":"a","Test":"TestA"}`)
	s.read(`{"Action":"output","Package":"a","Output":"ok  \ta\t(cached)\n"}`)
	s.read(`{"Action":"pass","Package":"a"}`)
	if !strings.Contains(printed.String(), "(cached)") {
		t.Errorf("the output does not say that the result is cached: %q", &printed)
	}
}
