// Command report reads what `go test -json` prints, shows what a person wants of it, and keeps the time of every test.
//
//	go test -json ./... | report -times FILE [-count-skips]
//
// It prints one line for each package, all that a failed test has printed, and at the end the skipped tests with their
// reasons, the failures and the slowest tests. FILE gets a line for each package and each test: seconds, processor
// seconds (packages only), package, test, result (tests only). Its exit status is 1 if a test or a build failed, or if
// no test ran.
package main

import (
	"bufio"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"strings"
)

type options struct {
	times      string
	slowest    int
	countSkips bool
}

func main() {
	var o options
	flag.StringVar(&o.times, "times", "", "file for the time of each package and test")
	flag.BoolVar(&o.countSkips, "count-skips", false, "count the skipped tests by reason instead of listing them")
	flag.IntVar(&o.slowest, "slowest", 20, "how many of the slowest tests to print")
	flag.Parse()
	if err := run(os.Stdin, os.Stdout, o); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(in io.Reader, out io.Writer, o options) error {
	s := newSuite(out)
	lines := bufio.NewReader(in)
	for {
		line, err := lines.ReadString('\n')
		if line != "" {
			s.read(line)
		}
		if err == io.EOF {
			break
		}
		if err != nil {
			return fmt.Errorf("read the output of go test: %w", err)
		}
	}
	s.summary(o)
	if o.times != "" {
		if err := os.WriteFile(o.times, []byte(s.times()), 0o644); err != nil {
			return fmt.Errorf("keep the times of the tests: %w", err)
		}
	}
	return s.verdict()
}

// read takes one line: an event, or what go test prints beside them.
func (s *suite) read(line string) {
	var e event
	if !strings.HasPrefix(line, "{") || json.Unmarshal([]byte(line), &e) != nil || e.Action == "" {
		fmt.Fprint(s.out, line)
		return
	}
	s.add(e)
}
