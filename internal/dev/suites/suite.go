package main

import (
	"cmp"
	"path"
	"regexp"
	"slices"
	"strings"
)

// suite is a named set of tests: a shard, or a part of the gate.
//
// The most specific name decides where a test runs. A suite that names a package runs all its tests,
// except those that other suites name. The same holds for a test and its subtests. So a new subtest
// always has a suite.
type suite struct {
	name, subject string
	// tests run without the race detector, and raced run with it. A package may be in only one of them.
	tests, raced selection
	// targets are the arguments of make, one call for each element. They run before the tests.
	targets []string
	// byMake lists the Go tests that a make target runs instead of the suite.
	byMake selection
	// env has more variables for the targets and tests, as NAME=value.
	env []string
	// inputs are the files and folders that decide the result. The form deps:FOLDER stands for the Go
	// packages below that folder and all that they import. Without inputs, each file counts.
	inputs []string
}

// selection maps packages to names of tests, which white space separates. A key is a package's folder,
// or a folder and all below it, as in "worker/...". The name all selects the whole package. Slashes
// lead to subtests, and * matches any text between two slashes.
type selection map[string]string

const all = "all"

// testName is the name of a test and its subtests. The empty name stands for a whole package.
type testName []string

func (n testName) String() string { return strings.Join(n, "/") }

func allSuites() []suite { return slices.Concat(gate, shards) }

// namesIn returns the names that the selection has for the package in a folder.
func (s selection) namesIn(folder string) []testName {
	var names []testName
	for key, list := range s {
		if !matchesFolder(key, folder) {
			continue
		}
		for name := range strings.FieldsSeq(list) {
			if name == all {
				names = append(names, testName{})
			} else {
				names = append(names, strings.Split(name, "/"))
			}
		}
	}
	return names
}

func matchesFolder(key, folder string) bool {
	top, below := strings.CutSuffix(key, "/...")
	return folder == top || below && strings.HasPrefix(folder, top+"/")
}

// claims returns the names that the suite has for a package, including those that make runs.
func (s suite) claims(folder string) []testName {
	return slices.Concat(s.tests.namesIn(folder), s.raced.namesIn(folder), s.byMake.namesIn(folder))
}

// filter selects the tests of one package.
type filter struct{ run, skip []testName }

// newFilter returns the filter for some names of a package. It skips the more specific names of all
// suites.
func newFilter(names []testName, folder string, suites []suite) filter {
	f := filter{run: names}
	for _, s := range suites {
		for _, claim := range s.claims(folder) {
			isOwn := slices.ContainsFunc(names, func(n testName) bool { return slices.Equal(n, claim) })
			if !isOwn && slices.ContainsFunc(names, claim.isPartOf) {
				f.skip = append(f.skip, claim)
			}
		}
	}
	return f
}

// isPartOf reports whether n is more specific than other, and begins with the same test.
func (n testName) isPartOf(other testName) bool {
	return len(n) > len(other) && (len(other) == 0 || n[0] == other[0])
}

// matches reports whether a test that ran has this name.
func (n testName) matches(test string) bool {
	elements := strings.Split(test, "/")
	if len(elements) < len(n) {
		return false
	}
	for i, pattern := range n {
		if ok, _ := path.Match(pattern, elements[i]); !ok {
			return false
		}
	}
	return true
}

// goPattern returns the argument of -test.run or -test.skip for some names. It is empty for a whole
// package.
func goPattern(names []testName) string {
	// Go stops at the first alternative that matches, even if only its beginning does. -test.skip then
	// ignores the partial match, so shorter names must come first.
	names = slices.SortedFunc(slices.Values(names), func(a, b testName) int {
		return cmp.Or(cmp.Compare(len(a), len(b)), slices.Compare(a, b))
	})
	var alternatives []string
	for _, name := range names {
		if len(name) == 0 {
			return ""
		}
		var elements []string
		for _, element := range name {
			elements = append(elements, "^"+strings.ReplaceAll(regexp.QuoteMeta(element), `\*`, ".*")+"$")
		}
		alternatives = append(alternatives, strings.Join(elements, "/"))
	}
	return strings.Join(slices.Compact(alternatives), "|")
}
