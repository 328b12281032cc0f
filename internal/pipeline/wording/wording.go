package wording

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Wording words the messages of one member for the user of a pipeline's file. Connectors do not
// know that file, and name their own keys. Only the keys that an author has marked with
// configdef.Ref change.
type Wording struct {
	// vocabulary is built on demand, because most messages name no key.
	vocabulary func() *Vocabulary
}

// NewWording returns the wording of a member.
func NewWording(spec api.PipelineSpec, m stored.Member) Wording {
	return Wording{sync.OnceValue(func() *Vocabulary { return NewVocabulary(spec, m) })}
}

// conjunctions join the keys of a list.
var conjunctions = []string{", ", " and ", " or "}

// Word returns a text with the file's names for the member's keys.
func (w Wording) Word(text string, mentions configdef.Mentions) string {
	var out strings.Builder
	var previous term
	end := 0
	for _, span := range mentions.In(text) {
		key, value, _ := strings.Cut(text[span.Start:span.End], "=")
		t := w.vocabulary().LookUp(key)
		if !t.replaces(key) {
			continue
		}
		between, name := text[end:span.Start], t.describe(value)
		if t.owner() == previous.owner() && slices.Contains(conjunctions, between) {
			name = strings.TrimPrefix(name, t.owner()) // as in "the URL's user and password"
		}
		out.WriteString(between + name)
		previous, end = t, span.End
	}
	return out.String() + text[end:]
}

// owner returns the start of a term's description that a list of such terms needs only once.
func (t term) owner() string {
	switch {
	case t.Kind == TermURL && t.Detail != "":
		return "the URL's "
	case isTopLevel(t.field):
		return "the pipeline's key "
	}
	return ""
}

// replaces reports whether the file has another name for a key.
func (t term) replaces(key string) bool {
	switch t.Kind {
	case termField, termSwitch, TermURL, termParam:
		return !strings.HasSuffix(t.field, "]."+key) && t.Detail != key
	default:
		return false
	}
}

// describe names a term in a sentence. value is empty, or the value that the sentence gives the key.
func (t term) describe(value string) string {
	name := t.field[strings.LastIndexByte(t.field, '.')+1:]
	switch {
	case t.Kind == termParam:
		return strings.TrimSuffix("the URL's parameter "+t.Detail+"="+value, "=")
	case t.Kind == TermURL && t.Detail == "":
		return strings.TrimSpace("the URL " + value)
	case t.Kind == TermURL:
		return strings.TrimSpace(t.owner() + t.Detail + " " + value)
	case t.Kind == termSwitch && value == "true":
		return name + ": " + t.Detail
	case t.Kind == termField && value != "" && !isTopLevel(t.field):
		return name + ": " + value
	case isTopLevel(t.field):
		return t.owner() + t.field
	}
	return t.field
}

// placeKeys says where the file takes the keys that a text names, and that have no field. It returns
// "" if there are none.
func (w Wording) placeKeys(text string, mentions configdef.Mentions) string {
	var sentences []string
	keys := map[string][]string{}
	for _, span := range mentions.In(text) {
		key, _, _ := strings.Cut(text[span.Start:span.End], "=")
		if parent := w.vocabulary().parentOf(key); parent != "" {
			keys[parent] = append(keys[parent], key)
		}
	}
	for parent, names := range keys {
		sentences = append(sentences, fmt.Sprintf("The pipeline's file takes %s under %s.", definition.Enumerate(names),
			parent))
	}
	slices.Sort(sentences)
	return strings.Join(sentences, " ")
}

// WordProblem words the message and the fix of a problem.
func (w Wording) WordProblem(p api.PipelineProblem, mentions configdef.Mentions) api.PipelineProblem {
	places := w.placeKeys(p.Fix+"\n"+p.Message, mentions)
	p.Message, p.Fix = w.Word(p.Message, mentions), w.Word(p.Fix, mentions)
	if places != "" {
		p.Fix = strings.TrimPrefix(p.Fix+"\n"+places, "\n")
	}
	return p
}

// DescribeRefusal returns the plan's error for a problem of the member's config.
func (w Wording) DescribeRefusal(problem configdef.Problem) api.PipelineProblem {
	v := w.vocabulary()
	t := v.LookUp(problem.Key)
	out := api.PipelineProblem{
		Severity: api.SeverityError, Code: string(connectors.CodeInvalidConfig), Part: v.member.Part,
		Field: cmp.Or(t.field, v.path),
	}
	name := cmp.Or(t.describe(""), configdef.Short(problem.Key))
	switch problem.Kind {
	case configdef.MissingKey:
		out.Message = problem.PipelineMessage(name)
	case configdef.UnknownKey:
		out.Message = problem.PipelineMessage(name) + v.suggest(problem.Suggestion)
	case configdef.InvalidValue, configdef.UnusableValue:
		out.Message = problem.PipelineDetail()
		out = w.WordProblem(out, problem.Mentions)
		problem.InPipeline = out.Message
		out.Message = t.describeInvalid(problem, name)
	default:
		out.Message = problem.PipelineDetail()
		out = w.WordProblem(out, problem.Mentions)
	}
	return out
}

// describeInvalid words the problem of the term's value. It leaves out a value that the user has not
// written in this form, such as the regular expression for a pattern.
func (t term) describeInvalid(problem configdef.Problem, name string) string {
	switch {
	case t.Kind == termInternal, t.Kind == TermURL:
		return problem.PipelineDetail()
	case t.Kind == termField && !strings.HasSuffix(problem.Key, definition.KeyFunction):
		return t.field + ": " + problem.PipelineDetail()
	}
	return problem.PipelineMessage(name)
}

// suggest returns the sentence that offers a key in place of an unknown one. It returns "" if the
// file cannot set that key.
func (v *Vocabulary) suggest(key string) string {
	if key == "" {
		return ""
	}
	switch near := v.LookUp(key); {
	case near.replaces(key):
		return " Did you mean " + near.describe("") + "?"
	case near.Kind == termConfig:
		_, name, _ := strings.Cut(near.field, ".config.")
		return " Did you mean " + name + "?"
	}
	return ""
}
