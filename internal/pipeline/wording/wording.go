package wording

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Wording rewrites the messages of one member for the user of a pipeline's file. Connectors do not
// know that file, and name their own keys.
type Wording struct {
	// vocabulary is built on demand, because most messages name no key.
	vocabulary func() *Vocabulary
	// isTable reports whether a name is one of the user's tables, which must stay as it is.
	isTable func(name string) bool
}

// NewWording returns the wording of a member. isTable tells the names of tables from keys.
func NewWording(spec api.PipelineSpec, m stored.Member, isTable func(string) bool) Wording {
	return Wording{sync.OnceValue(func() *Vocabulary { return NewVocabulary(spec, m) }), isTable}
}

// conjunctions join the keys of a list.
var conjunctions = []string{", ", " and ", " or "}

// Rewrite returns a text with the file's names for the member's keys.
func (w Wording) Rewrite(text string) string {
	var out strings.Builder
	var previous term
	end := 0
	for _, m := range findMentions(text) {
		t := w.vocabulary().LookUp(m.Key)
		if !t.replaces(m.Key) || w.isTable(m.Key) {
			continue
		}
		between, name := text[end:m.Start], t.describe(m.Value)
		if t.owner() == previous.owner() && slices.Contains(conjunctions, between) {
			name = strings.TrimPrefix(name, t.owner()) // as in "the URL's user and password"
		}
		out.WriteString(between + name)
		previous, end = t, m.End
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

// The ends of a clause that already says where a key belongs, or that is about another connector.
var (
	endsInConfig = regexp.MustCompile(`^[^,;\n]*'s config`)
	endsInSource = regexp.MustCompile(`^[^,;\n]* in the source\b|^ there`)
)

// placeKeys says where the file takes the keys that a text names, and that have no field. It returns
// "" if there are none.
func (w Wording) placeKeys(text string) string {
	var sentences []string
	keys := map[string][]string{}
	for _, m := range findMentions(text) {
		switch t := w.vocabulary().LookUp(m.Key); {
		case endsInConfig.MatchString(text[m.End:]):
		case m.Value != "" && endsInSource.MatchString(text[m.End:]):
			keys["the source's config"] = append(keys["the source's config"], m.Key)
		case t.Kind == termConfig && !w.isTable(m.Key):
			parent := strings.TrimSuffix(t.field, "."+m.Key)
			keys[parent] = append(keys[parent], m.Key)
		}
	}
	for parent, names := range keys {
		sentences = append(sentences, fmt.Sprintf("The pipeline's file takes %s under %s.", definition.Enumerate(names),
			parent))
	}
	slices.Sort(sentences)
	return strings.Join(sentences, " ")
}

// QuotesUser reports whether the messages with a code end with the words of the user's own function
// or service.
func QuotesUser(code connectors.Code) bool {
	return contracts.WaitsForStep(code) || code == connectors.CodeRowsParked || code == connectors.CodeRowRejected
}

// RewriteProblem rewrites the message and the fix of a problem.
func (w Wording) RewriteProblem(p api.PipelineProblem) api.PipelineProblem {
	isTable := w.isTable
	w.isTable = func(name string) bool { return name == p.Table || isTable(name) }
	p.Fix = w.Rewrite(p.Fix)
	advice := p.Fix
	if !QuotesUser(connectors.Code(p.Code)) {
		p.Message = w.Rewrite(p.Message)
		advice += "\n" + p.Message
	}
	if places := w.placeKeys(advice); places != "" {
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
		out = w.RewriteProblem(out)
		problem.InPipeline = out.Message
		out.Message = t.describeInvalid(problem, name)
	default:
		out.Message = problem.PipelineDetail()
		out = w.RewriteProblem(out)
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
