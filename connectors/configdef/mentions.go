package configdef

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// Ref is a format argument that names a config key, as key or key=value. It prints as it is. Errorf
// and Mentions.Sprintf also record its place, so that a pipeline can show the field of its file
// there.
type Ref string

// Mentions records where messages name config keys. It travels beside a message, which stays a
// plain string. It keeps the lines as their authors wrote them, so it also applies to a longer text
// that quotes them. Those lines can have secrets: redact them with Map, like the message.
//
// The zero value names no key. Values are comparable.
type Mentions struct {
	// masked differs from text in exactly the bytes of the keys.
	text, masked string
}

// Span is the range of bytes that a Ref has in a text.
type Span struct{ Start, End int }

// NewMentions returns the mentions of a text with keys at the given spans. It ignores a span that
// is not within the text.
func NewMentions(text string, spans []Span) Mentions {
	if len(spans) == 0 {
		return Mentions{}
	}
	masked := []byte(text)
	for _, s := range spans {
		if 0 <= s.Start && s.Start < s.End && s.End <= len(text) {
			copy(masked[s.Start:], mask(text[s.Start:s.End]))
		}
	}
	return compareMasked(text, string(masked))
}

// mask replaces each byte by another one that no verb of fmt escapes.
func mask(key string) string {
	masked := []byte(strings.Repeat("x", len(key)))
	for i := range masked {
		if key[i] == 'x' {
			masked[i] = 'y'
		}
	}
	return string(masked)
}

// compareMasked returns the mentions of a text that was built twice, once with masked keys.
func compareMasked(text, masked string) Mentions {
	if text == masked || len(text) != len(masked) {
		return Mentions{}
	}
	return Mentions{text, masked}
}

// Sprintf is fmt.Sprintf. It adds the keys of the arguments to m: Refs, and those in Phrases and
// errors.
func (m *Mentions) Sprintf(format string, args ...any) string {
	text := fmt.Errorf(format, args...).Error() // Errorf passes formats with %w
	masked := slices.Clone(args)
	for i, arg := range args {
		switch arg := arg.(type) {
		case Ref:
			masked[i] = mask(string(arg))
		case Phrase:
			*m = m.Join(arg.Mentions)
		case error:
			*m = m.Join(MentionsOf(arg))
		}
	}
	*m = m.Join(compareMasked(text, fmt.Errorf(format, masked...).Error()))
	return text
}

// Phrase is a format argument with a part of a message, such as a fix that depends on the case.
type Phrase struct {
	Text     string
	Mentions Mentions
}

// Phrasef formats a Phrase, as Mentions.Sprintf does.
func Phrasef(format string, args ...any) (p Phrase) {
	p.Text = p.Mentions.Sprintf(format, args...)
	return p
}

// String returns the text.
func (p Phrase) String() string { return p.Text }

// joinedBytesMax bounds the work for an error that joins those of all records in a batch.
const joinedBytesMax = 16 << 10

// Join returns the mentions of both, or only m if that has reached 16 KiB.
func (m Mentions) Join(other Mentions) Mentions {
	switch {
	case other.text == "", other == m, len(m.text) >= joinedBytesMax:
		return m
	case m.text == "":
		return other
	}
	return Mentions{m.text + "\n" + other.text, m.masked + "\n" + other.masked}
}

// Map returns the mentions of the message after an edit, such as a redaction. The result is empty
// if the edit changes a key's length.
func (m Mentions) Map(edit func(string) string) Mentions {
	if m.text == "" {
		return m
	}
	return compareMasked(edit(m.text), edit(m.masked))
}

// Split returns the arguments of NewMentions that give m.
func (m Mentions) Split() (text string, spans []Span) {
	for i := range len(m.text) {
		switch last := len(spans) - 1; {
		case m.text[i] == m.masked[i]:
		case last >= 0 && spans[last].End == i:
			spans[last].End++
		default:
			spans = append(spans, Span{i, i + 1})
		}
	}
	return m.text, spans
}

// In returns the spans of the keys in a text that quotes the message, or some of its lines. They
// are sorted, and do not overlap. A key's name elsewhere in the text has no span.
func (m Mentions) In(text string) []Span {
	if m.text == "" {
		return nil
	}
	var found []Span
	start := 0
	for line := range strings.Lines(m.text) {
		masked := m.masked[start : start+len(line)]
		start += len(line)
		line = strings.TrimRight(line, " .;\n") // a longer sentence may continue the line
		_, spans := compareMasked(line, masked[:len(line)]).Split()
		for at := 0; len(spans) > 0; at += len(line) {
			skipped := strings.Index(text[at:], line)
			if skipped < 0 {
				break
			}
			at += skipped
			for _, s := range spans {
				found = append(found, Span{at + s.Start, at + s.End})
			}
		}
	}
	_, found = NewMentions(text, found).Split() // several lines can have the same key
	return found
}

// Within returns the mentions of a finished text. They contain nothing but that text, so they are
// as safe to send or store as it is.
func (m Mentions) Within(text string) Mentions { return NewMentions(text, m.In(text)) }

type encodedMentions struct {
	Text string
	Keys []Span
}

// MarshalJSON encodes the text and the spans of its keys.
func (m Mentions) MarshalJSON() ([]byte, error) {
	text, spans := m.Map(func(s string) string { return string([]rune(s)) }).Split() // as JSON repairs UTF-8
	return json.Marshal(encodedMentions{text, spans})
}

// UnmarshalJSON is the inverse of MarshalJSON.
func (m *Mentions) UnmarshalJSON(data []byte) error {
	var e encodedMentions
	if err := json.Unmarshal(data, &e); err != nil {
		return err
	}
	*m = NewMentions(e.Text, e.Keys)
	return nil
}

// Errorf is fmt.Errorf for a message with Refs. Wrap the error with %w, or pass it to Errorf or
// Mentions.Sprintf: its mentions are lost when it becomes a string in another way.
func Errorf(format string, args ...any) error {
	inPipeline := slices.Clone(args)
	for i, arg := range args {
		if err, ok := arg.(error); ok {
			inPipeline[i] = ForPipeline(err)
		}
	}
	var m Mentions
	m.Sprintf(format, inPipeline...)
	return WithMentions(fmt.Errorf(format, args...), m)
}

// WithMentions returns err, which must not be nil, with these mentions in place of its own. It is
// for an error that was built from a text.
func WithMentions(err error, m Mentions) error {
	if m == MentionsOf(err) {
		return err
	}
	return &mentioning{err, m}
}

type mentioning struct {
	error
	mentions Mentions
}

func (e *mentioning) Unwrap() error      { return e.error }
func (e *mentioning) Mentions() Mentions { return e.mentions }

// MentionsOf returns the mentions in the PipelineText of err, which may be nil. If an error has a
// Mentions method, MentionsOf uses it, and ignores the errors that it wraps.
func MentionsOf(err error) (m Mentions) {
	switch e := err.(type) { //nolint:errorlint // this function walks the tree itself
	case interface{ Mentions() Mentions }:
		return e.Mentions()
	case interface{ Unwrap() error }:
		return MentionsOf(e.Unwrap())
	case interface{ Unwrap() []error }:
		for _, inner := range e.Unwrap() {
			m = m.Join(MentionsOf(inner))
		}
	}
	return m
}
