package configdef

import (
	"errors"
	"fmt"
	"io"
	"testing"
)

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
