package configdef

import (
	"fmt"
	"strings"
)

// Problem is one thing wrong with one key of a config.
type Problem struct {
	Key   string
	Value string
	// Message is a full sentence for the user: what is wrong, and what to do.
	Message string
	// Kind is set by this package's constructors, which derive Message from the other fields. A
	// pipeline words such a problem from these fields. Without a Kind, it shows Message.
	Kind ProblemKind `json:",omitempty"`
	// Cause is the end of Message, without the key and its value. It may be empty.
	Cause string `json:",omitempty"`
	// Suggestion is a declared key that resembles an unknown one. It may be empty.
	Suggestion string `json:",omitempty"`
	// InPipeline, if set, replaces Cause for the user of a pipeline. Without a Kind, it replaces Message.
	InPipeline string `json:",omitempty"`
	// Mentions has the keys that the free text names.
	Mentions Mentions `json:",omitzero"`
}

// ProblemKind is one of the standard forms of a Problem.
type ProblemKind string

// The kinds of problems. Nodes exchange their values.
const (
	// InvalidValue quotes the value, and gives a cause.
	InvalidValue ProblemKind = "invalid-value"
	// UnusableValue gives a cause, and does not quote the value.
	UnusableValue ProblemKind = "unusable-value"
	// MissingKey is for a required key.
	MissingKey ProblemKind = "missing-key"
	// UnknownKey is for a key that no spec declares.
	UnknownKey ProblemKind = "unknown-key"
)

// Invalid returns the problem of a key's value. shown is the value without its secrets.
func Invalid(key, shown, cause string) Problem {
	return Problem{Kind: InvalidValue, Value: shown, Cause: cause}.WithKey(key)
}

// InvalidBecause is Invalid with an error as the cause. It keeps the error's mentions, and its text
// for pipelines.
func InvalidBecause(key, shown string, cause error) Problem {
	return Invalid(key, shown, cause.Error()).because(cause)
}

// UnusableBecause is like InvalidBecause, but its message does not quote the value.
func UnusableBecause(key, shown string, cause error) Problem {
	return Unusable(key, shown, cause.Error()).because(cause)
}

func (p Problem) because(cause error) Problem {
	p.Mentions = MentionsOf(cause)
	if text := PipelineText(cause); text != p.Cause {
		p.InPipeline = text
	}
	return p
}

// Unusable is like Invalid, but its message does not quote the value.
func Unusable(key, shown, cause string) Problem {
	return Problem{Kind: UnusableValue, Value: shown, Cause: cause}.WithKey(key)
}

// Missing returns the problem of a required key that a config lacks.
func Missing(key string) Problem { return Problem{Kind: MissingKey}.WithKey(key) }

// WithKey returns the problem under another name of its key, such as an alias. If the problem has a
// Kind, its message then has that name, in Kafka Connect's words.
func (p Problem) WithKey(key string) Problem {
	p.Key = key
	switch p.Kind {
	case InvalidValue:
		p.Message = fmt.Sprintf("Invalid value %s for configuration %s: %s", p.Value, key, p.Cause)
	case UnusableValue:
		p.Message = fmt.Sprintf("Invalid value for configuration %s: %s", key, p.Cause)
	case MissingKey:
		p.Message = fmt.Sprintf("Missing required configuration %q which has no default value.", key)
	case UnknownKey:
		p.Message = fmt.Sprintf("Unknown configuration key %q.", Short(key))
		if p.Suggestion != "" {
			p.Message += fmt.Sprintf(" Did you mean %q?", p.Suggestion)
		}
	}
	return p
}

// WithMessage returns the problem with a formatted Message, whose arguments may be Refs.
func (p Problem) WithMessage(format string, args ...any) Problem {
	p.Message = p.Mentions.Sprintf(format, args...)
	return p
}

// Redact returns the problem after hide has removed the secrets from each text that can quote one.
func (p Problem) Redact(hide func(string) string) Problem {
	p.Value, p.Message, p.Cause, p.InPipeline = hide(p.Value), hide(p.Message), hide(p.Cause), hide(p.InPipeline)
	p.Mentions = p.Mentions.Map(hide)
	return p
}

// Error is all that is wrong with a config.
type Error struct{ Problems []Problem }

// Error lists the problems, one a line.
func (e *Error) Error() string {
	msgs := make([]string, len(e.Problems))
	for i, p := range e.Problems {
		msgs[i] = p.Message
	}
	return strings.Join(msgs, "\n")
}

// AsError returns nil for no problems, else an *Error.
func AsError(problems []Problem) error {
	if len(problems) == 0 {
		return nil
	}
	return &Error{Problems: problems}
}
