package contracts

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
)

// story shows tables to a step that gets the tables whose names begin with "users". It restores the
// book from its notes before each check, as a restart would.
type story struct {
	t     *testing.T
	step  Step
	notes map[string]json.RawMessage
}

func newStory(t *testing.T, mapping string) *story {
	s := &story{t: t, notes: map[string]json.RawMessage{}}
	s.edit(mapping)
	return s
}

// edit replaces the step. An empty mapping stands for a function.
func (s *story) edit(mapping string) {
	s.step = Step{ID: IDOf(mapping), Needs: OfMapping(mapping, false, true)}
	if mapping == "" {
		s.step.Needs = OfFunction(nil)
	}
	s.step.Gets = func(t Table) bool { return strings.HasPrefix(t.Name, "s.users") }
}

func (s *story) store(notes []connectors.Note) error {
	for _, note := range notes {
		s.notes[note.Name] = note.Value
		if note.Value == nil {
			delete(s.notes, note.Name)
		}
	}
	return nil
}

func (s *story) withBook(use func(*Book)) {
	b := NewBook("source")
	if err := b.Restore(s.notes); err != nil {
		s.t.Fatal(err)
	}
	b.Retire(func(step string) bool { return step == s.step.ID })
	use(b)
	_ = b.Save(s.store)
}

// sighting reads "TABLE COLUMN[:KIND]…". +TABLE has appeared, TABLE<FORMER is renamed, and a column
// NEW<OLD is renamed for certain, or with ~, perhaps.
func sighting(text string) Sighting {
	words := strings.Fields(text)
	name, former, _ := strings.Cut(strings.TrimPrefix(words[0], "+"), "<")
	seen := Sighting{Name: "s." + name, Appeared: words[0][0] == '+', Shape: Shape{}}
	if former != "" {
		seen.Former.Name = "s." + former
	}
	for _, word := range words[1:] {
		column, kind, isTyped := strings.Cut(word, ":")
		if !isTyped {
			kind = string(Text)
		}
		if at := strings.IndexAny(column, "<~"); at >= 0 {
			seen.Renames = append(seen.Renames, Rename{From: column[at+1:], To: column[:at], Certain: column[at] == '<'})
			column = column[:at]
		}
		seen.Shape[column] = Kind(kind)
	}
	return seen
}

// play runs lines: "edit MAPPING", "learn COLUMN", "drops", "accept TABLE", and "SIGHTING => FAULTS".
func (s *story) play(lines ...string) {
	for _, line := range lines {
		verb, rest, _ := strings.Cut(line, " ")
		switch verb {
		case "edit":
			s.edit(rest)
		case "learn", "drops":
			s.withBook(func(b *Book) { b.Learn(s.step.ID, "s.users", []string{rest}, verb == "drops") })
		case "accept":
			holds, err := ReadHolds(s.notes, func(string) bool { return true })
			if err != nil {
				s.t.Fatal(err)
			}
			notes, _ := holds.Accept("s." + rest)
			_ = s.store(notes)
		default:
			text, want, _ := strings.Cut(line, " => ")
			if got := s.check(text); got != want {
				s.t.Errorf("%s: got %q", line, got)
			}
		}
	}
}

func (s *story) check(text string) string {
	var words []string
	s.withBook(func(b *Book) {
		v := b.Check(&s.step, sighting(text))
		for _, i := range v.Issues {
			words = append(words, string(i.Fault))
		}
		for _, w := range v.Watches {
			words = append(words, "watch:"+w.Column)
		}
	})
	return strings.Join(words, " ")
}

func TestCheck(t *testing.T) {
	const mask, filter = `row.change("email", "*")`, "row.deleted == 0"
	for name, lines := range map[string][]string{
		"harmless changes": {
			mask, "users id email", "users id email:number note", "users id email memo<note", "users id email",
			"other id",
		},
		"unannounced rename": {
			mask, "users id email", "users id mail => missing", "users id mail => missing",
		},
		"rename, and the name is used again": {
			mask, "users id email", "users id old<email email => renamed", "users id old email => renamed",
			"users id email",
		},
		"swap": {mask, "users id email name", "users id name<email email<name => renamed"},
		"swap of masked ones": {
			mask + `.without("tel")`, "users email tel", "users tel<email email<tel",
		},
		"swap in a condition": {"row.a > row.b", "users a b", "users a<b b<a => renamed renamed"},
		"corrected step": {
			mask, "users id email", "users id mail<email => renamed", `edit row.without("mail")`, "users id mail",
		},
		"unrelated edit": {
			mask, "users id email", "users id mail => missing", "edit " + mask + `.with({"a": 1})`,
			"users id mail => missing",
		},
		"rows before an edit": {
			mask, "users id email", "users id mail<email => renamed", `edit row.without("mail")`, "users id mail",
			"users id email => missing",
		},
		"rows before a column": {mask, "users id", "users id email", "users id"},
		"accepted drop": {
			mask, "users id email", "users id => missing", "accept users", "users id", "users id note",
		},
		"acceptance is no pass": {
			mask, "users id email", "users id => missing", "accept users", "users id email",
			"users id mail<email => renamed",
		},
		"retired issues": {
			mask, "users id email", "users id => missing", "edit row", "users id", "accept users", "edit " + mask,
			"users id => missing",
		},
		"new type": {
			filter, "users deleted:number", "users deleted:boolean => retyped", "edit !row.deleted",
			"users deleted:boolean",
		},
		"other kind at first": {filter, "users deleted:boolean"},
		"no type yet":         {filter, "users deleted:", "users deleted:number"},
		"wider time":          {"row.at != null", "users at:date", "users at:datetime"},
		"twins": {
			mask, "users id email name city", "+part id email name city => twin", "+some id email => twin",
			"+more id email name city zip => twin", "+again id mail name city => twin", "+cities id name",
			"+shops id email tax iban owner", "old id email name city", "+users_2 id email name city",
			"part id email name city => twin", "accept part", "part id email name city",
		},
		"twin of a held shape": {
			mask, "users id email", "users id mail<email => renamed", "+part id mail => twin", "+cities id name",
		},
		"twin of a held table": {
			mask, "users id email a b", "+new id mail a b => twin", "users id email c<a d<b",
			"+newer id mail a b => twin",
		},
		"usual columns": {
			mask, "users id email created:instant updated:instant", "+posts id title created:instant updated:instant",
			"+users_new id mail created:instant updated:instant => missing",
		},
		"function and a new name": {
			"", "users id email", "learn email", "users_2<users id email => watch:email",
			"+users_3 id email => watch:email",
			"users_2 id => missing", "drops", "users_4<users id email => bypasses",
		},
		"edit of an optional filter": {
			"!has(row.a) || row.a != 1", "users a:number", "users_2 a:text", "users a:boolean => retyped",
			"edit !has(row.a) || row.a != 2", "users a:boolean => retyped",
		},
		"mask that follows a swap": {
			mask, "users id email name", "users id name<email email<name => renamed", `edit row.without("name")`,
			"users id name<email email<name", "users id name email",
		},
		"extract of masked columns": {mask + `.without("tel")`, "users id email tel a b c", "+part email tel x y => twin"},
		"settled rename": {
			filter, "users tel", "users fax<tel", "users fax tel", `edit row.without("tel")`, "users fax tel",
		},
		"twin in two statements": {mask, "users id email", "+new id", "new id email => twin"},
		"twin of a filtered one": {
			filter, "users id deleted:number", "+part id deleted:number => twin",
		},
		"twin after an edit": {
			mask, "users id email", "+part id email => twin", "edit " + mask + `.without("x")`, "part id email => twin",
		},
		"twin after an upgrade":  {mask, "+part id email => twin", "+cities id"},
		"no twin of an addition": {`row.with({"a": row.id})`, "users id", "+part id"},
		"renamed table": {
			mask, "users id email", "people<users id email => bypasses", "users_2<users id mail => missing",
		},
		"table in the text": {
			`table == "users" ? ` + mask + " : row", "users id email", "+users_2 id email => twin",
		},
		"function": {
			"", "users id email name", "learn email", "users id email title<name", "users id mail title => missing",
			"users id email:JSON title => retyped", "+part id email title => twin",
		},
		"function that filters": {
			"", "users id n:number", "drops", "users id n:boolean => retyped",
		},
		"function without a past": {"", "users id mail<email => renamed"},
		"returning header": {
			"", "users id email", "learn email", "users id email e_mail~email => renamed", "accept users",
			"users id email e_mail", "learn e_mail", "users id email e_mail => watch:email",
		},
		"field of an unused column": {mask, "users id email a", "users id email a b~a"},
		"field beside the other name": {
			mask + `.change("mail", "*")`, "users id email", "users id email mail~email",
			"users id email mail zip~email",
			"users id email mail zip x~email x~mail => renamed renamed",
		},
	} {
		t.Run(name, func(t *testing.T) { newStory(t, lines[0]).play(lines[1:]...) })
	}
}

func TestWatchedValues(t *testing.T) {
	for _, x := range []struct {
		path, value, column, result string
		want                        bool
	}{
		{"", "ann@x.org", "email", "ann@x.org", true},
		{"", "ann@x.org", "other", "ann@x.org", true},
		{"", "ann@x.org", "other", `{"to": ["ann@x.org"]}`, true},
		{"", "ann@x.org", "other", `{bob,ann@x.org}`, true},
		{"", `ä"@x.org`, "other", `["\u00e4\"@x.org"]`, true},
		{"", "12345", "other", `{"a": 12345}`, true},
		{"", "12345", "other", `{"a": 123456}`, false},
		{"", "ann@x.org", "other", "to ann@x.org", false},
		{"", "17", "email", "17", true},
		{"", "17", "other", "17", false},
		{"", "***", "email", "***", false},
		{"", "0.00", "email", "0.00", false},
		{"a/b", `{"a": [{"b": "ann@x.org"}], "c": "Bonn"}`, "email", `{"x": "ann@x.org"}`, true},
		{"a/b", `{"a": [{"b": "ann@x.org"}], "c": "Bonn"}`, "email", `{"a": [{"b": "*"}], "c": "Bonn"}`, false},
		{"a", `{"a": 7}`, "email", `{"a": 7}`, true},
	} {
		w := Watch{Column: "email", Path: strings.FieldsFunc(x.path, func(r rune) bool { return r == '/' })}
		result := &change.Field{Name: x.column, Type: change.Text, Value: []byte(x.result)}
		values := w.ValuesOf(nil, &change.Field{Type: change.Text, Value: []byte(x.value)})
		if got := slices.ContainsFunc(values, func(v []byte) bool { return w.IsIn(result, v) }); got != x.want {
			t.Errorf("%+v: got %v", x, got)
		}
	}
}

func TestRecentForgetsOnlyOldValues(t *testing.T) {
	var r Recent
	const count = 3 * generationBytes / 100
	value := func(i int) string { return fmt.Sprintf("%0100d", i+1) }
	for i := range count {
		r.Add([][]byte{[]byte(value(i))})
	}
	for i, isHidden := range map[int]bool{0: false, count - generationBytes/100: true, count - 1: true} {
		if got := r.Hide("<" + value(i) + ">"); (got == "<"+Placeholder+">") != isHidden {
			t.Errorf("value %d: got %s", i, got)
		}
	}
}

// A value is found in any document that has it as a member, and is hidden in any text.
func FuzzValues(f *testing.F) {
	f.Add(`a"b\c`, `{"a": [1, "x"]}`)
	f.Fuzz(func(t *testing.T, value, other string) {
		w := Watch{Column: "c", Path: []string{"a"}}
		_ = w.ValuesOf(nil, &change.Field{Type: change.JSON, Value: []byte(other)})
		_ = IsInText([]byte(other), []byte(value))
		if value != strings.ToValidUTF8(value, "") || len(value) < DistinctBytesMin || len(value) > hiddenBytesMax {
			return
		}
		if document, _ := json.Marshal([]string{other, value}); !IsInText(document, []byte(value)) {
			t.Errorf("%q is not found in %s", value, document)
		}
		var r Recent
		if r.Add([][]byte{[]byte(value)}); r.Hide(value) != Placeholder {
			t.Errorf("%q is not hidden", value)
		}
	})
}

func FuzzParsePolicy(f *testing.F) {
	f.Add(`{"later":[{"step":"step1","tables":"a.*","needs":{"reads":["x"]}}],"covers":[{"tables":"b"}],"excluded":"c"}`)
	f.Add(`[{"tables":"a","column":"b"}]`)
	f.Fuzz(func(_ *testing.T, text string) {
		var steps []Step
		if rules, err := ParsePolicy(text); err == nil {
			rules.IsRemoved("s.users")
			for _, use := range rules.Later {
				steps = append(steps, rules.StepOf(use))
			}
		}
		if list, err := ParseProtections(text); err == nil {
			for i := range list {
				steps = append(steps, list[i].Step())
			}
		}
		for i := range steps {
			NewBook("").Check(&steps[i], sighting("+users<old id a<b"))
		}
	})
}

func TestTypeOfUnreadColumnIsNoNews(t *testing.T) {
	s, b := newStory(t, "row.change('card', row.name)"), NewBook("sink")
	for _, c := range []struct {
		shape  string
		isNews bool
	}{
		{"users card name: born", true},
		{"users card name: born:" + string(Date), false},
		{"users card name: born", false},
		{"users card name born", true},
		{"users card name born added", true},
	} {
		if v := b.Check(&s.step, sighting(c.shape)); len(v.Issues) > 0 || b.HasNews() != c.isNews {
			t.Errorf("%s: issues %v, news %t", c.shape, v.Issues, b.HasNews())
		}
		_ = b.Save(s.store)
	}
}
