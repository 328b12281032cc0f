package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// event is one line of `go test -json`; `go doc test2json` describes them.
type event struct {
	Time    time.Time
	Action  string
	Package string
	Test    string
	Output  string
}

// suite is what is known of all packages.
type suite struct {
	out      io.Writer
	running  map[string]*pkg
	ended    []*pkg
	unbuilt  bool
	failures []string
}

// pkg is a package with its tests.
type pkg struct {
	name   string
	began  time.Time // of its first test: before that the package may have waited for its turn
	last   time.Time // of the last event that advanced the clocks of its tests
	took   time.Duration
	cpu    time.Duration // processor time of its tests and of the programs that they ran
	output []string      // what belongs to no test
	tests  []*test       // in the order in which they began
	byName map[string]*test
	failed bool
	cached bool // go test repeated an earlier result
}

type test struct {
	name   string
	parent *test
	open   int  // subtests that have not ended
	paused bool // t.Parallel holds it back
	took   time.Duration
	output []string
	result string // pass, fail or skip; empty while it runs
}

func newSuite(out io.Writer) *suite { return &suite{out: out, running: map[string]*pkg{}} }

// cpuLine is what internal/dev/testkit/turn prints when a package's tests have ended.
var cpuLine = regexp.MustCompile(`^processor time ([0-9.]+) ([0-9.]+)\n$`)

func (s *suite) add(e event) {
	switch e.Action {
	case "build-output":
		fmt.Fprint(s.out, e.Output)
		return
	case "build-fail":
		s.unbuilt = true
		return
	}
	p := s.running[e.Package]
	if p == nil {
		p = &pkg{name: e.Package, byName: map[string]*test{}}
		s.running[e.Package] = p
	}
	if m := cpuLine.FindStringSubmatch(e.Output); m != nil {
		for _, part := range m[1:] { // the programs' own, and the kernel's for them
			seconds, _ := strconv.ParseFloat(part, 64)
			p.cpu += time.Duration(seconds * float64(time.Second))
		}
		return
	}
	if e.Test != "" {
		p.add(e)
		return
	}
	switch e.Action {
	case "output":
		p.output = append(p.output, e.Output)
		p.cached = p.cached || e.Output == p.cachedLine()
	case "pass", "fail", "skip":
		if !p.began.IsZero() {
			p.took = e.Time.Sub(p.began)
		}
		p.failed = e.Action == "fail"
		s.end(p)
	}
}

func (p *pkg) add(e event) {
	if e.Action != "output" {
		p.advance(e.Time)
	}
	t := p.byName[e.Test]
	if t == nil {
		if len(p.tests) == 0 {
			p.began = e.Time
		}
		t = &test{name: e.Test, parent: p.parentOf(e.Test)}
		if t.parent != nil {
			t.parent.open++
		}
		p.tests, p.byName[e.Test] = append(p.tests, t), t
	}
	switch e.Action {
	case "pause", "cont":
		t.paused = e.Action == "pause"
	case "output":
		if !strings.HasPrefix(e.Output, "=== ") {
			t.output = append(t.output, e.Output)
		}
	case "pass", "fail", "skip":
		if t.parent != nil {
			t.parent.open--
		}
		t.result = e.Action
		if t.result == "pass" {
			t.output = nil
		}
	}
}

// cachedLine is go test's summary of a package whose result came from the cache. Its events have no field for that.
func (p *pkg) cachedLine() string { return "ok  \t" + p.name + "\t(cached)\n" }

// parentOf returns the test that runs a subtest, or nil. The subtest's own name may contain slashes.
func (p *pkg) parentOf(name string) *test {
	for i := strings.LastIndexByte(name, '/'); i >= 0; i = strings.LastIndexByte(name[:i], '/') {
		if t := p.byName[name[:i]]; t != nil && t.result == "" && !t.paused {
			return t
		}
	}
	return nil
}

// advance adds the time since the last event to the tests that ran. A test does not run while all its subtests wait
// for their turn, which can take minutes.
func (p *pkg) advance(now time.Time) {
	counted := map[*test]bool{}
	for _, t := range p.tests {
		if t.result != "" || t.paused || t.open > 0 {
			continue
		}
		for ; t != nil && !counted[t]; t = t.parent {
			counted[t] = true
			t.took += now.Sub(p.last)
		}
	}
	p.last = now
}

// end prints what a package had to say.
func (s *suite) end(p *pkg) {
	delete(s.running, p.name)
	s.ended = append(s.ended, p)
	if !p.failed {
		if p.cached {
			fmt.Fprint(s.out, p.cachedLine())
		} else if len(p.tests) > 0 { // go test's own line counts the wait for the package's turn
			fmt.Fprintf(s.out, "ok  \t%s\t%.3fs\n", p.name, p.took.Seconds())
		}
		return
	}
	blamed := false
	for _, t := range p.tests {
		if t.result != "fail" && t.result != "" {
			continue
		}
		blamed = true
		fmt.Fprint(s.out, strings.Join(t.output, ""))
		s.failures = append(s.failures, fmt.Sprintf("%s %s\n%s", p.name, t.name, reasons(t.output)))
	}
	if !blamed {
		s.failures = append(s.failures, p.name+"\n"+reasons(p.output))
	}
	fmt.Fprint(s.out, strings.Join(p.output, ""))
}

// reason is a line that says why a test failed or was skipped, among the logs of its nodes.
var reason = regexp.MustCompile(`^\s*[a-z0-9_]+\.go:[0-9]+: |^panic: |WARNING: DATA RACE`)

// logged is a line that passes on the product's log.
var logged = regexp.MustCompile(`\.go:[0-9]+: (--- |time=\S+ level=)`)

func reasons(output []string) string {
	var out []string
	for _, line := range output {
		if reason.MatchString(line) && !logged.MatchString(line) {
			out = append(out, "    "+strings.TrimSpace(line[:min(len(line), 400)]))
		}
	}
	return strings.Join(out, "\n")
}

// summary prints what was skipped and why, what failed and why, and what took longest.
func (s *suite) summary(o options) {
	type timed struct {
		pkg string
		*test
	}
	var all []timed
	count := map[string]int{}
	for _, p := range s.ended {
		for _, t := range p.tests {
			count[t.result]++
			if t.result == "skip" && !o.countSkips {
				fmt.Fprintf(s.out, "skipped: %s %s\n%s\n", p.name, t.name, reasons(t.output))
			}
			if !strings.Contains(t.name, "/") {
				all = append(all, timed{p.name, t})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b timed) int { return cmp.Compare(b.took, a.took) })
	fmt.Fprintln(s.out, "\nslowest tests:")
	for _, t := range all[:min(o.slowest, len(all))] {
		fmt.Fprintf(s.out, "%7.1f s  %s %s\n", t.took.Seconds(), t.pkg, t.name)
	}
	if o.countSkips {
		fmt.Fprint(s.out, s.leftOut())
	}
	for _, f := range s.failures {
		fmt.Fprintf(s.out, "\nFAILED: %s\n", f)
	}
	fmt.Fprintf(s.out, "\n%d passed, %d failed, %d skipped\n", count["pass"], count["fail"]+count[""], count["skip"])
}

// times lists packages and tests by time, the slowest first.
func (s *suite) times() string {
	type line struct {
		took time.Duration
		text string
	}
	var lines []line
	for _, p := range s.ended {
		lines = append(lines, line{p.took, fmt.Sprintf("%.1f\t%.1f\t%s\t\t", p.took.Seconds(), p.cpu.Seconds(), p.name)})
		for _, t := range p.tests {
			text := fmt.Sprintf("%.1f\t\t%s\t%s\t%s", t.took.Seconds(), p.name, t.name, t.result)
			lines = append(lines, line{t.took, text})
		}
	}
	slices.SortStableFunc(lines, func(a, b line) int { return cmp.Compare(b.took, a.took) })
	var out strings.Builder
	out.WriteString("seconds\tprocessor\tpackage\ttest\tresult\n")
	for _, l := range lines {
		out.WriteString(l.text + "\n")
	}
	return out.String()
}

// verdict returns an error unless all that was built ran, and passed.
func (s *suite) verdict() error {
	switch {
	case s.unbuilt:
		return errors.New("some packages did not build")
	case len(s.failures) > 0:
		return errors.New("some tests failed")
	case len(s.running) > 0:
		return errors.New("go test ended before some packages did")
	case !slices.ContainsFunc(s.ended, func(p *pkg) bool { return len(p.tests) > 0 }):
		return errors.New("no test ran")
	}
	return nil
}
