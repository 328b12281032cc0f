package configdef

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

// bracket shows where the mentions find keys in a text.
func bracket(text string, m Mentions) string {
	out, end := "", 0
	for _, s := range m.In(text) {
		out, end = out+text[end:s.Start]+"["+text[s.Start:s.End]+"]", s.End
	}
	return out + text[end:]
}

func TestErrorsKeepMentions(t *testing.T) {
	login := Errorf("check %s and %q: %w", Ref("a.b"), Ref("max.x=1"), io.EOF)
	if login.Error() != `check a.b and "max.x=1": EOF` || !errors.Is(login, io.EOF) {
		t.Errorf("got %q", login)
	}
	advised := WithAdvice(io.EOF, Advice{Connector: ": set c.d", Pipeline: ": add a route"})
	for want, err := range map[string]error{
		`table a.b: check [a.b] and "[max.x=1]": EOF`: fmt.Errorf("table a.b: %w", login),
		`[c.d]: check [a.b] and "[max.x=1]": EOF`:     Errorf("%s: %v", Ref("c.d"), login),
		"a.b\nset [a.b]":                errors.Join(errors.New("a.b"), Errorf("set %s", Ref("a.b"))),
		"a.b is bad; see [a.b]":         Errorf("%s is bad%s", "a.b", Phrasef("; see %s", Ref("a.b"))),
		"[a.b]: EOF: add a route":       Errorf("%s: %w", Ref("a.b"), advised),
		"A value is missing for [a.b].": AsError([]Problem{Missing("a.b")}),
	} {
		if got := bracket(PipelineText(err), MentionsOf(ForPipeline(err))); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestMentionsApplyToQuotedLines(t *testing.T) {
	p := Phrasef("Set %s.\nOr set %s.", Ref("a.b"), Ref("c.d"))
	if got := bracket("a.b: Set a.b; then reload c.d", p.Mentions); got != "a.b: Set [a.b]; then reload c.d" {
		t.Errorf("got %q", got)
	}
	if text, _ := p.Mentions.Within("Set a.b").Split(); text != "Set a.b" {
		t.Errorf("the mentions of a cut text have %q", text)
	}
}

func TestProblemRedactsAndSendsMentions(t *testing.T) {
	hide := strings.NewReplacer("hunter2", "${env:PASSWORD}").Replace
	data, err := json.Marshal(InvalidBecause("a.b", "1", Errorf("hunter2 \xff\xff: set %s", Ref("c.d"))).Redact(hide))
	if err != nil || strings.Contains(string(data), "hunter2") {
		t.Fatalf("got %s, %v", data, err)
	}
	var p Problem
	if err := json.Unmarshal(data, &p); err != nil {
		t.Fatal(err)
	}
	if got := bracket(p.Cause, p.Mentions); got != "${env:PASSWORD} \uFFFD\uFFFD: set [c.d]" {
		t.Errorf("got %q", got)
	}
}

// Messages quote the values of rows, and another program can send any spans.
func FuzzMentions(f *testing.F) {
	f.Add("set a.b", 4, 7)
	f.Add("a.b.\n\xff xxx", -1, 99)
	f.Fuzz(func(t *testing.T, value string, start, end int) {
		bracket(value, NewMentions(value, []Span{{start, end}}))
		p := Phrasef("value %q: set %s", value, Ref("a.b"))
		if got, want := bracket(p.Text, p.Mentions), fmt.Sprintf("value %q: set [a.b]", value); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}

func TestMentionsOfManyErrorsAreBounded(t *testing.T) {
	var all []error
	for i := range 10000 {
		all = append(all, Errorf("record %d: set %s", i, Ref("a.b")))
	}
	if text, spans := MentionsOf(errors.Join(all...)).Split(); len(spans) == 0 || len(text) > 2*joinedBytesMax {
		t.Errorf("got %d keys in %d bytes", len(spans), len(text))
	}
}
