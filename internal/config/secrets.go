package config

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/format/redact"
)

// Secrets knows what the references in a task's configs resolve to, and hides it in all text that leaves the task. It
// knows old values, too: a secret may change while an error with the old one is on its way. The zero value knows none,
// and nil never will; safe for concurrent use.
type Secrets struct {
	mu    sync.Mutex        // guards: found
	found map[string]string // form of a value → reference
	swap  atomic.Pointer[replacer]
	// filter is the function of HideAlso, or nil.
	filter atomic.Pointer[func(string) string]
}

// HideAlso makes all text pass a further filter, in place of an earlier one. s may be nil.
func (s *Secrets) HideAlso(filter func(string) string) {
	if s != nil {
		s.filter.Store(&filter)
	}
}

// Learn looks up what the references of a config resolve to on this node.
func (s *Secrets) Learn(given map[string]string) { s.add(given, lookup) }

// Recall is Learn for callers that must not wait for a plugin's config provider. It uses their latest answers.
func (s *Secrets) Recall(given map[string]string) { s.add(given, recall) }

// resolver returns the secret of a reference.
type resolver func(provider, path, key string) (string, error)

func (s *Secrets) add(given map[string]string, resolve resolver) {
	if s == nil {
		return
	}
	fresh := map[string]string{}
	learn(fresh, given, resolve)
	s.mu.Lock()
	defer s.mu.Unlock()
	if maps.Copy(fresh, s.found); len(fresh) > len(s.found) {
		s.found = fresh
		s.swap.Store(new(replacer(fresh)))
	}
}

// Text returns text with each secret replaced by its reference.
func (s *Secrets) Text(text string) string {
	if s == nil {
		return text
	}
	if filter := s.filter.Load(); filter != nil {
		text = (*filter)(text)
	}
	if s.swap.Load() == nil {
		return text
	}
	return s.swap.Load().replace(text)
}

// Error returns err with the secrets taken out of its text; errors.Is and As see through it.
func (s *Secrets) Error(err error) error {
	if err == nil {
		return nil
	}
	if text := err.Error(); s.Text(text) != text {
		return &redacted{err, s.Text(text), configdef.MentionsOf(err).Map(s.Text)}
	}
	return err
}

// Logger returns a logger that hides them in messages and attributes, at all levels.
func (s *Secrets) Logger(log *slog.Logger) *slog.Logger { return slog.New(hiding{log.Handler(), s}) }

type hiding struct {
	slog.Handler
	secrets *Secrets
}

// Handle implements slog.Handler.
func (h hiding) Handle(ctx context.Context, r slog.Record) error {
	if h.secrets.swap.Load() == nil && h.secrets.filter.Load() == nil {
		return h.Handler.Handle(ctx, r)
	}
	out := slog.NewRecord(r.Time, r.Level, h.secrets.Text(r.Message), r.PC)
	r.Attrs(func(a slog.Attr) bool {
		out.AddAttrs(h.secrets.attr(a))
		return true
	})
	return h.Handler.Handle(ctx, out)
}

// WithAttrs implements slog.Handler.
func (h hiding) WithAttrs(attrs []slog.Attr) slog.Handler {
	hidden := make([]slog.Attr, len(attrs))
	for i, a := range attrs {
		hidden[i] = h.secrets.attr(a)
	}
	return hiding{h.Handler.WithAttrs(hidden), h.secrets}
}

// WithGroup implements slog.Handler.
func (h hiding) WithGroup(name string) slog.Handler {
	return hiding{h.Handler.WithGroup(name), h.secrets}
}

// Unwrap returns the handler that gets what is left.
func (h hiding) Unwrap() slog.Handler { return h.Handler }

func (s *Secrets) attr(a slog.Attr) slog.Attr {
	a.Value = a.Value.Resolve()
	switch a.Value.Kind() {
	case slog.KindString:
		return slog.String(a.Key, s.Text(a.Value.String()))
	case slog.KindGroup:
		var group []slog.Attr
		for _, inner := range a.Value.Group() {
			group = append(group, s.attr(inner))
		}
		return slog.Attr{Key: a.Key, Value: slog.GroupValue(group...)}
	case slog.KindAny:
		if err, ok := a.Value.Any().(error); ok {
			return slog.Any(a.Key, s.Error(err))
		}
		if text := fmt.Sprintf("%+v", a.Value.Any()); s.Text(text) != text {
			return slog.String(a.Key, s.Text(text))
		}
	default: // numbers and times
	}
	return a
}

// lineMin is how long a line of a secret with several must be to be hidden alone: a key in PEM form is printed line by
// line.
const lineMin = 16

// learn adds what the references of a config resolve to, in the forms in which errors and URLs show it.
func learn(found, given map[string]string, resolve resolver) {
	for _, key := range slices.Sorted(maps.Keys(given)) {
		if secretCommand(key, given[key]) {
			learnCommand(found, given[key])
		}
		for _, m := range reference.FindAllStringSubmatch(given[key], -1) {
			value, err := resolve(m[1], m[2], m[3])
			if err != nil || value == "" {
				continue
			}
			quoted, _ := json.Marshal(value) // text can always be
			forms := []string{
				value,
				escape(value),
				url.QueryEscape(value),
				url.PathEscape(value),
				url.UserPassword("", value).String()[1:],
				(&url.URL{Path: value}).EscapedPath(),
				strings.Trim(fmt.Sprintf("%q", value), `"`),
				strings.Trim(string(quoted), `"`),
			}
			for line := range strings.Lines(value) {
				if line = strings.TrimSpace(line); len(line) >= lineMin {
					forms = append(forms, line)
				}
			}
			for _, form := range forms {
				if found[form] == "" {
					found[form] = m[0]
				}
			}
		}
	}
}

// replacer has the reference for each form of a value. Nobody may change it.
type replacer map[string]string

// replace puts references in the place of values, also of escaped ones.
func (r replacer) replace(text string) string {
	if len(r) == 0 {
		return text
	}
	return redact.Replace(text, redact.Find(text, r.find))
}

func (r replacer) find(text string) (matches []redact.Match) {
	for value, ref := range r {
		for from := 0; value != ""; from += len(value) {
			at := strings.Index(text[from:], value)
			if at < 0 {
				break
			}
			from += at
			matches = append(matches, redact.Match{From: from, To: from + len(value), With: ref})
		}
	}
	return matches
}
