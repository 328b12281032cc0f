package configdef

import (
	"cmp"
	"fmt"
	"strings"
)

// PipelineError is an error that has another text for the user of a pipeline, who has not written a
// connector's config. Wrap it with %w: that text is lost when the error becomes a string.
type PipelineError interface {
	error
	// PipelineText replaces the result of Error.
	PipelineText() string
}

// PipelineText returns the text of err for the user of a pipeline. Each PipelineError that err wraps
// appears with its own such text.
func PipelineText(err error) string {
	var wrapped []error
	switch e := err.(type) { //nolint:errorlint // this function walks the tree itself
	case PipelineError:
		return e.PipelineText()
	case interface{ Unwrap() error }:
		wrapped = []error{e.Unwrap()}
	case interface{ Unwrap() []error }:
		wrapped = e.Unwrap()
	}
	// A wrapper keeps only its finished text, so the part of each wrapped error is exchanged there.
	text := err.Error()
	for _, inner := range wrapped {
		if inner != nil {
			text = strings.Replace(text, inner.Error(), PipelineText(inner), 1)
		}
	}
	return text
}

// ForPipeline returns err with PipelineText as its text. errors.Is and errors.As see through it. It
// returns nil for nil.
func ForPipeline(err error) error {
	if err == nil {
		return nil
	}
	if text := PipelineText(err); text != err.Error() {
		return &reworded{err, text}
	}
	return err
}

type reworded struct {
	err  error
	text string
}

func (r *reworded) Error() string        { return r.text }
func (r *reworded) PipelineText() string { return r.text }
func (r *reworded) Unwrap() error        { return r.err }

// Advice is the end of an error's text in two forms. It is for a fix that differs in a pipeline by more
// than the name of a key. Each form begins with its own separator, and may be empty.
type Advice struct{ Connector, Pipeline string }

// WithAdvice returns a PipelineError that appends the advice to the text of err, which must not be nil.
// A source in another program reports only the form for connectors.
func WithAdvice(err error, advice Advice) error { return &advised{err, advice} }

type advised struct {
	err    error
	advice Advice
}

func (a *advised) Error() string        { return a.err.Error() + a.advice.Connector }
func (a *advised) PipelineText() string { return PipelineText(a.err) + a.advice.Pipeline }
func (a *advised) Unwrap() error        { return a.err }

// PipelineText lists the problems without Kafka Connect's phrases, one a line.
func (e *Error) PipelineText() string {
	lines := make([]string, len(e.Problems))
	for i, p := range e.Problems {
		lines[i] = p.PipelineMessage(p.Key)
	}
	return strings.Join(lines, "\n")
}

// Mentions returns the keys in PipelineText.
func (e *Error) Mentions() (m Mentions) {
	for _, p := range e.Problems {
		m = m.Join(p.Mentions).Join(compareMasked(p.PipelineMessage(p.Key), p.PipelineMessage(mask(p.Key))))
	}
	return m
}

// PipelineDetail returns the free text of the problem for the user of a pipeline: the cause, or the
// whole message if the problem has no Kind.
func (p Problem) PipelineDetail() string {
	if p.Kind == "" {
		return cmp.Or(p.InPipeline, p.Message)
	}
	return cmp.Or(p.InPipeline, p.Cause)
}

// PipelineMessage returns the message for the user of a pipeline, who knows the key by the given name.
// It leaves out the Suggestion, which needs a name too.
func (p Problem) PipelineMessage(name string) string {
	switch p.Kind {
	case InvalidValue:
		return fmt.Sprintf("%s for %s: %s", strings.TrimSpace("Invalid value "+p.Value), name, p.PipelineDetail())
	case UnusableValue:
		return fmt.Sprintf("Invalid value for %s: %s", name, p.PipelineDetail())
	case MissingKey:
		return fmt.Sprintf("A value is missing for %s.", name)
	case UnknownKey:
		return fmt.Sprintf("Unknown key: %s.", name)
	}
	return p.PipelineDetail()
}
