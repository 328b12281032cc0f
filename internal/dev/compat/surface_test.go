package compat

import (
	"cmp"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	reference = flag.String("reference", "../../../docs/reference", "folder of the generated reference pages")
	store     = flag.String("store", "", "write the surface of the reference pages to this file")
)

// The tests of docgen check that the reference pages match the code.
func TestSurface(t *testing.T) {
	today := surface(t, *reference)
	if *store != "" {
		if err := os.WriteFile(*store, []byte(strings.Join(today, "\n")+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	lists, _ := filepath.Glob("testdata/*/surface.txt")
	if len(lists) < 3 {
		t.Fatalf("found the lists %v, want one for each release", lists)
	}
	for _, list := range lists {
		accepted := lines(t, filepath.Join(filepath.Dir(list), "accepted.txt"))
		for _, item := range lines(t, list) {
			if _, kept := slices.BinarySearch(today, item); !kept && !slices.Contains(accepted, item) {
				t.Errorf("%s: missing or changed: %s", list, item)
			}
		}
	}
}

func lines(t *testing.T, path string) []string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

var (
	code    = regexp.MustCompile("`([^`]+)`")
	variant = regexp.MustCompile("default for `([^`]+)`")
)

// names returns the code spans of a text.
func names(text string) (found []string) {
	for _, m := range code.FindAllStringSubmatch(text, -1) {
		found = append(found, m[1])
	}
	return found
}

// surface returns a sorted line for each item in the tables of the reference pages.
func surface(t *testing.T, dir string) []string {
	t.Helper()
	pages, _ := filepath.Glob(filepath.Join(dir, "*.md"))
	var items []string
	for _, path := range pages {
		text := lines(t, path)
		page := strings.TrimSuffix(filepath.Base(path), ".md")
		variants := variant.FindAllStringSubmatch(strings.Join(text, "\n"), -1)
		var section string
		var header []string
		for _, line := range text {
			cells := strings.Split(strings.TrimSuffix(strings.TrimPrefix(line, "| "), " |"), " | ")
			switch {
			case page == "cli" && strings.HasPrefix(line, "##"):
				section = strings.TrimLeft(line, "# ")
				items = append(items, "command "+section)
			case strings.HasPrefix(line, "### ") && page == "transforms":
				section = line[4:]
			case strings.HasPrefix(line, "## ") && page == "transforms":
				section = ""
			case !strings.HasPrefix(line, "|"):
				header = nil
			case header == nil:
				header = cells
			case strings.HasPrefix(line, "|-"):
			default:
				items = append(items, rowItems(page, section, header, cells)...)
				for _, v := range variants {
					if header[0] == "key" {
						own := slices.Clone(cells)
						if i := slices.Index(header, v[0]); i >= 0 {
							own[2] = cmp.Or(cells[i], cells[2])
						}
						items = append(items, rowItems("connector-"+v[1], "", header, own)...)
					}
				}
			}
		}
	}
	slices.Sort(items)
	return slices.Compact(items)
}

// rowItems returns the items of one table row. An item with a default or a label has a second line that names it.
func rowItems(page, section string, header, cells []string) (items []string) {
	add := func(name, kind string, values ...string) {
		items = append(items, name)
		for _, v := range values {
			items = append(items, name+" "+kind+" "+v)
		}
	}
	switch header[0] {
	case "flag":
		for _, name := range names(cells[0]) {
			add("flag "+cmp.Or(section, "millrace")+" "+name, "default", names(cells[1])...)
		}
	case "key":
		value := cmp.Or(strings.Trim(cells[2], "`"), "none")
		for _, name := range names(cells[0]) {
			if value == "**required**" { // A key may become optional.
				add("key "+strings.TrimSpace(page+" "+section)+" "+name, "")
			} else {
				add("key "+strings.TrimSpace(page+" "+section)+" "+name, "default", value)
			}
		}
	case "metric":
		add("metric "+strings.Trim(cells[0], "`")+" "+cells[1], "label", names(cells[2])...)
	case "method":
		add("route "+cells[0]+" "+strings.Trim(cells[1], "`"), "")
	case "class":
		for _, name := range names(cells[0] + cells[len(cells)-1]) {
			add("class "+name, "")
		}
	}
	return items
}
