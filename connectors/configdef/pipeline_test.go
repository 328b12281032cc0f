package configdef

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
)

func TestAdviceHasTwoForms(t *testing.T) {
	advice := Advice{Connector: ": set a.b", Pipeline: ": add a route"}
	err := fmt.Errorf("table t: %w", WithAdvice(io.EOF, advice))
	if err.Error() != "table t: EOF: set a.b" || PipelineText(err) != "table t: EOF: add a route" {
		t.Errorf("got %q and %q", err, PipelineText(err))
	}
	p := InvalidBecause("c.d", "1", err).Redact(strings.NewReplacer("EOF", "*").Replace)
	if got := p.PipelineMessage("c"); got != "Invalid value 1 for c: table t: *: add a route" {
		t.Errorf("a pipeline's user reads %q", got)
	}
	if p.Message != "Invalid value 1 for configuration c.d: table t: *: set a.b" {
		t.Errorf("a connector's user reads %q", p.Message)
	}
	// A task's error can pass ForPipeline twice.
	once := ForPipeline(WithAdvice(io.EOF, Advice{Pipeline: ": add a route"}))
	if got := ForPipeline(fmt.Errorf("t: %w", once)).Error(); got != "t: EOF: add a route" {
		t.Errorf("got %q", got)
	}
}

func TestPipelineTextPassesWrappers(t *testing.T) {
	refusal := AsError([]Problem{Invalid("a.b", "1", "too small"), Missing("c.d")})
	err := errors.Join(io.EOF, fmt.Errorf("cannot start: %w (task 0)", refusal))
	const want = "EOF\ncannot start: Invalid value 1 for a.b: too small\nA value is missing for c.d. (task 0)"
	got := ForPipeline(err)
	if got.Error() != want || PipelineText(got) != want || !errors.Is(got, refusal) {
		t.Errorf("got %q, want %q around the refusal", got, want)
	}
	if ForPipeline(nil) != nil || ForPipeline(io.EOF) != io.EOF { //nolint:errorlint // it must not be wrapped
		t.Error("an error without another text has changed")
	}
}
