package main

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// repository returns the working tree, and the tests of each package.
func repository(t *testing.T) (tree, map[string][]string) {
	t.Helper()
	if _, err := os.Stat("../../../.git"); err != nil {
		t.Skip("SKIP: needs a git clone")
	}
	files, err := readTree(t.Context(), "../../..")
	if err != nil {
		t.Fatal(err)
	}
	declaration := regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w*)\(\w+ \*testing\.[TF]\)`)
	tests := map[string][]string{}
	for folder, names := range files.testFiles() {
		tests[folder] = nil
		for _, name := range names {
			text, err := os.ReadFile(files.path(name))
			if err != nil {
				t.Fatal(err)
			}
			for _, match := range declaration.FindAllSubmatch(text, -1) {
				tests[folder] = append(tests[folder], string(match[1]))
			}
		}
	}
	return files, tests
}

func TestEachTestHasASuite(t *testing.T) {
	_, tests := repository(t)
	for folder, names := range tests {
		var claims []testName
		for _, s := range allSuites() {
			claims = append(claims, s.claims(folder)...)
		}
		for _, name := range names {
			// A name with a subtest does not count, because it leaves out the other subtests.
			if !slices.ContainsFunc(claims, func(claim testName) bool { return claim.matches(name) }) {
				t.Errorf("%s in %s belongs to neither the gate nor a shard; add it to internal/dev/suites/shards.go",
					name, folder)
			}
		}
	}
}

func TestSuitesNameExistingTests(t *testing.T) {
	files, tests := repository(t)
	seen := map[string]bool{}
	for _, s := range allSuites() {
		if seen[s.name] {
			t.Errorf("two suites have the name %s", s.name)
		}
		seen[s.name] = true
		if _, err := files.inputFiles(t.Context(), withoutImports(s.inputs)); err != nil {
			t.Errorf("%s: %v", s.name, err)
		}
		for _, selected := range []selection{s.tests, s.raced, s.byMake} {
			for key, list := range selected {
				var existing []string
				for folder, names := range tests {
					if matchesFolder(key, folder) {
						existing = append(append(existing, all), names...)
					}
				}
				for name := range strings.FieldsSeq(list) {
					if test, _, _ := strings.Cut(name, "/"); !slices.Contains(existing, test) {
						t.Errorf("%s names %s in %s, which does not exist", s.name, name, key)
					}
				}
			}
		}
	}
}

func withoutImports(inputs []string) (folders []string) {
	for _, input := range inputs {
		folders = append(folders, strings.TrimPrefix(input, "deps:"))
	}
	return folders
}

// gateRuns reports whether the gate runs a test, or some of its subtests.
func gateRuns(folder, test string) bool {
	return slices.ContainsFunc(gate, func(s suite) bool {
		f := newFilter(s.claims(folder), folder, allSuites())
		return slices.ContainsFunc(f.run, func(n testName) bool { return len(n) == 0 || n[0] == test }) &&
			!slices.ContainsFunc(f.skip, func(n testName) bool { return n.matches(test) })
	})
}

// The table in the reference has groups of the form "`package`, `package` TestA, TestB", which dots separate.
func TestGateHasTheTestsOfGuarantees(t *testing.T) {
	files, tests := repository(t)
	page, err := os.ReadFile(files.path("docs/reference/tested-systems.md"))
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "## Tests of the guarantees")
	packageName, testName := regexp.MustCompile("`([a-z/]+)`"), regexp.MustCompile(`\bTest[A-Z]\w+`)
	checked := 0
	for group := range strings.FieldsFuncSeq(table, func(r rune) bool { return r == '·' || r == '\n' }) {
		for _, test := range testName.FindAllString(group, -1) {
			checked++
			found := false
			for _, named := range packageName.FindAllStringSubmatch(group, -1) {
				for folder, names := range tests {
					if !strings.HasSuffix("/"+folder, "/"+named[1]) || !slices.Contains(names, test) {
						continue
					}
					found = true
					if !gateRuns(folder, test) {
						t.Errorf("%s in %s tests a guarantee, but the gate does not run it", test, folder)
					}
				}
			}
			if !found {
				t.Errorf("tested-systems.md names %s, which does not exist in the packages of %q", test, group)
			}
		}
	}
	if checked < 50 {
		t.Fatalf("found only %d tests: has the form of the table changed?", checked)
	}
}
