package mapping

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"cel.dev/cel-go/cel"
	"cel.dev/cel-go/common"
	"cel.dev/cel-go/common/ast"
	"cel.dev/cel-go/common/types"
	"cel.dev/cel-go/common/types/ref"
	"cel.dev/cel-go/interpreter"

	"github.com/millrace/millrace/internal/format/value"
)

// Template is text with expressions in it: {{e}}, {{if e}}…{{else if e}}…{{else}}…{{end}} and {{for x in e}}…{{end}}.
//
// It is compiled into one expression, a list of texts that are joined, so that what bounds an expression bounds a template.
type Template struct {
	lowered          *expression
	program, partial cel.Program
	names            []string
	// expression is the translation.
	expression string
	// whole is exprcolumns.Usage.Whole, and conditions are the expressions of its {{if}}.
	whole, conditions []string
}

// Encoding is how values are written into a template's text, so that none of them is taken for a part of it.
type Encoding int

// The encodings.
const (
	Plain  Encoding = iota // as people read them
	Markup                 // &, < and > escaped, and nothing else
	HTML
	Form             // application/x-www-form-urlencoded
	JSON             // as JSON, or within the quotes of a text
	quoted           // within such quotes
	Markdown         // CommonMark: markup escaped by backslashes
	MarkdownEntities // markup escaped by numeric entities of HTML
	Inert            // tags and links broken by a space without width, where there is no escape
)

// ErrNoJSON: what a template of the encoding JSON makes is none, whatever its values are.
var ErrNoJSON = errors.New("the result of the template is not JSON")

// CompileTemplate checks a template and makes it ready. costMax bounds the steps of one evaluation.
func CompileTemplate(source string, names Names, encoding Encoding, costMax uint64) (*Template, error) {
	env, err := names.environment(templateFunctions(show)...)
	if err != nil {
		return nil, err
	}
	t := &translation{env: env, source: source, encoding: encoding, lines: make([]line, 1)}
	if err := t.translate(); err != nil {
		return nil, err
	}
	checked, err := checkAt(env, t.out.String(), t.place)
	if err != nil {
		return nil, err
	}
	out := &Template{expression: t.out.String(), conditions: t.conditions}
	out.whole = out.Usage().Whole
	for _, r := range checked.NativeRep().ReferenceMap() {
		out.names = append(out.names, r.Name)
	}
	out.lowered = newExpression(env, checked, true)
	out.program, err = out.lowered.program(env, costMax)
	if err != nil {
		return nil, err
	}
	if env, err = names.environment(templateFunctions(showPartial)...); err != nil {
		return nil, err
	}
	out.partial, err = out.lowered.program(env, costMax)
	return out, err
}

// Uses reports whether the template names any of these.
func (t *Template) Uses(names ...string) bool {
	return slices.ContainsFunc(names, func(name string) bool { return slices.Contains(t.names, name) })
}

// Render fills the template in. The names are members of a JSON object. tables has the types of its
// rows, and then those of each item of its member events.
func (t *Template) Render(ctx context.Context, values []byte, tables ...*value.Table) (string, error) {
	return render(ctx, t.program, t.lowered.members(values, tables))
}

// Check returns the calls that fail for a table.
func (t *Template) Check(table *value.Table) []Mismatch {
	_, mismatches := t.lowered.check(table)
	return mismatches
}

// Unknown stands for a value that a change lacks.
const Unknown = "(unknown)"

// RenderPartial is Render for values that include Unknown. A failed calculation shows Unknown too.
// The error is an *UnknownOldError if an {{if}} depends on such a value.
func (t *Template) RenderPartial(ctx context.Context, values []byte, tables ...*value.Table) (string, error) {
	g := &gaps{whole: t.whole, showsWhole: true}
	text, err := render(ctx, t.partial, changeMembers{t.lowered.members(values, tables), g})
	return text, g.blame(err)
}

func render(ctx context.Context, p cel.Program, values interpreter.Activation) (string, error) {
	v, err := evaluate(ctx, p, values, "the template needs too many steps")
	if err != nil {
		return "", err
	}
	return string(v.(types.String)), nil
}

// translation makes an expression of a template.
type translation struct {
	env      *cel.Env
	source   string
	encoding Encoding
	out      strings.Builder
	lines    []line   // of out
	open     []string // blocks that have not ended: if, else or for
	// conditions are the expressions of its {{if}}.
	conditions []string
	// For JSON: whether the text has come into quotes, and what the text is when values are left out.
	inside   bool
	skeleton strings.Builder
	blocks   bool
}

// line is a line of the expression. What an action has in it has lines of its own; those between them are ours.
type line struct {
	at   int // in the template
	ours bool
}

var block = regexp.MustCompile(`^(?s:\s*(?:(if|else\s+if)\s(.*)|for\s+(\w+)\s+in\s(.*)|(else|end)\s*))$`)

func (t *translation) translate() error {
	t.out.WriteString("[")
	for at := 0; ; {
		text, _, more := strings.Cut(t.source[at:], "{{")
		t.text(text)
		if !more {
			break
		}
		at += len(text) + 2
		n, err := t.action(at)
		if err != nil {
			return err
		}
		at += n + 2
	}
	if len(t.open) > 0 {
		return fmt.Errorf("{{%s …}} has no {{end}}", strings.Replace(t.open[len(t.open)-1], "else", "if", 1))
	}
	t.out.WriteString(`].join("")`)
	if t.encoding == JSON && !t.blocks && !json.Valid([]byte(t.skeleton.String())) {
		return ErrNoJSON
	}
	return nil
}

// text adds what stands between the actions.
func (t *translation) text(text string) {
	if text == "" {
		return
	}
	t.skeleton.WriteString(text)
	fmt.Fprintf(&t.out, "%q,", text)
	for i := range len(text) {
		if text[i] == '"' && (len(text[:i])-len(strings.TrimRight(text[:i], `\`)))%2 == 0 {
			t.inside = !t.inside
		}
	}
}

// action adds what stands between {{ and }}, and returns how long that is. An expression may hold a }} itself, so it ends at the first one where it is sound.
func (t *translation) action(at int) (int, error) {
	var first error
	for end := at; ; end++ {
		n := strings.Index(t.source[end:], "}}")
		if n < 0 || first != nil && strings.Contains(t.source[at:end+n], "{{") {
			if first == nil {
				first = t.errorAt(at, "{{ without }}")
			}
			return 0, first
		}
		end += n
		err := t.try(at, t.source[at:end])
		if err == nil {
			return end - at, nil
		}
		if first == nil {
			first = err
		}
	}
}

func (t *translation) try(at int, text string) error {
	m := block.FindStringSubmatchIndex(text)
	if m == nil {
		how, stands := t.encoding, "0"
		if how == JSON && t.inside {
			how, stands = quoted, ""
		}
		err := t.expression("__show(", at, text, fmt.Sprintf(", %d),", how))
		if err == nil {
			t.skeleton.WriteString(stands)
		}
		return err
	}
	part := func(i int) string {
		if m[2*i] < 0 {
			return ""
		}
		return text[m[2*i]:m[2*i+1]]
	}
	last := ""
	if len(t.open) > 0 {
		last = t.open[len(t.open)-1]
	}
	word := strings.Join(strings.Fields(part(1)+part(5)), " ")
	if word != "if" && part(3) == "" && (last == "" || word != "end" && last != "if") {
		return t.errorAt(at, "{{"+word+"}} without an open block")
	}
	t.blocks = true
	var err error
	switch {
	case word == "if":
		if err = t.expression(ifFunction+"(", at+m[4], part(2), ") ? ["); err == nil {
			t.open = append(t.open, "if")
		}
	case word == "else if":
		err = t.expression(`].join("") : `+ifFunction+"(", at+m[4], part(2), ") ? [")
	case word == "else":
		t.out.WriteString(`].join("") : [`)
		t.open[len(t.open)-1] = "else"
	case word == "end":
		t.out.WriteString(map[string]string{"if": `].join("") : "",`, "else": `].join(""),`, "for": `].join("")).join(""),`}[last])
		t.open = t.open[:len(t.open)-1]
	default:
		if err = t.expression("(", at+m[8], part(4), ").map("+part(3)+", ["); err == nil {
			t.open = append(t.open, "for")
		}
	}
	if err == nil && part(1) != "" {
		t.conditions = append(t.conditions, part(2))
	}
	return err
}

// expression adds what an action has in it, between what we make of the action.
func (t *translation) expression(before string, at int, text, after string) error {
	if _, issues := t.env.Parse(text); issues.Err() != nil {
		return explain(t.env, text, issues, func(l common.Location) (int, int) {
			return t.position(at, common.NewLocation(l.Line(), max(l.Column(), 0)))
		})
	}
	t.out.WriteString(before + "\n" + text + "\n" + after)
	t.lines[len(t.lines)-1] = line{at, true}
	for l := range strings.Lines(text + "\n") {
		t.lines = append(t.lines, line{at, false})
		at += len(l)
	}
	t.lines = append(t.lines, line{at - 1, true})
	return nil
}

// place is where in the template a place of the expression is.
func (t *translation) place(l common.Location) (line, column int) {
	from := t.lines[min(l.Line(), len(t.lines))-1]
	if from.ours {
		l = common.NewLocation(1, 0)
	}
	return t.position(from.at, common.NewLocation(1, l.Column()))
}

// position is a place that is counted from somewhere in the template on.
func (t *translation) position(from int, l common.Location) (line, column int) {
	before := t.source[:from]
	line = strings.Count(before, "\n") + l.Line()
	if column = l.Column() + 1; l.Line() == 1 {
		column += len([]rune(before[strings.LastIndexByte(before, '\n')+1:]))
	}
	return line, column
}

func (t *translation) errorAt(at int, what string) error {
	line, column := t.position(at-2, common.NewLocation(1, 0))
	return fmt.Errorf("line %d, column %d: %s", line, column, what)
}

const ifFunction = "__true"

// templateFunctions returns the functions that translations call.
func templateFunctions(show func(...ref.Val) ref.Val) []cel.EnvOption {
	return []cel.EnvOption{
		cel.Macros(cel.GlobalMacro("__show", 2, showMacro)),
		cel.Function("@show", cel.Overload("show_dyn", []*cel.Type{cel.DynType, cel.IntType}, cel.StringType,
			cel.OverloadIsNonStrict(), cel.FunctionBinding(show))),
		cel.Function(ifFunction,
			cel.Overload("true_bool", []*cel.Type{cel.BoolType}, cel.BoolType, cel.OverloadIsNonStrict()),
			cel.Overload("true_null", []*cel.Type{cel.NullType}, cel.BoolType, cel.OverloadIsNonStrict()),
			cel.SingletonUnaryBinding(holds)),
	}
}

func showPartial(args ...ref.Val) ref.Val {
	if types.IsError(args[0]) {
		return show(types.String(Unknown), args[1])
	}
	return show(args...)
}

// holds evaluates a condition as SQL does: a comparison with null is not true.
func holds(v ref.Val) ref.Val {
	if err, failed := v.(*types.Err); failed && !isOpenError(err) {
		return err
	}
	return types.Bool(truthOf(v) == types.True)
}

// showMacro writes raw(…) as it is.
func showMacro(eh cel.MacroExprFactory, _ ast.Expr, args []ast.Expr) (ast.Expr, *common.Error) {
	v, how := args[0], args[1]
	if v.Kind() == ast.CallKind {
		if c := v.AsCall(); c.FunctionName() == "raw" && len(c.Args()) == 1 {
			v, how = c.Args()[0], eh.NewLiteral(types.Int(Plain))
		}
	}
	return eh.NewCall("@show", v, how), nil
}

func show(args ...ref.Val) ref.Val {
	v, how := args[0], Encoding(args[1].(types.Int))
	if types.IsUnknownOrError(v) {
		return v
	}
	if how == JSON {
		if o, ok := v.(*types.Optional); ok && !o.HasValue() {
			v = types.NullValue
		}
		b, err := encode(nil, v)
		if err != nil {
			return types.WrapErr(err)
		}
		return types.String(b)
	}
	text, err := plain(v)
	if err != nil {
		return types.WrapErr(err)
	}
	switch how {
	case Markup:
		text = markup.Replace(text)
	case HTML:
		text = html.EscapeString(text)
	case Form:
		text = escapeURL(text)
	case Markdown:
		text = escapeMarkdown(text, backslash)
	case MarkdownEntities:
		text = escapeMarkdown(text, entity)
	case Inert:
		text = inert.Replace(text)
	case quoted:
		text = strings.TrimSuffix(string(quote(nil, text)[1:]), `"`)
	default:
	}
	return types.String(text)
}

var markup = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

// escapeURL is right in paths, queries and forms.
func escapeURL(text string) string { return strings.ReplaceAll(url.QueryEscape(text), "+", "%20") }

// plain is a value as people read it: null is nothing, and what has parts is JSON.
func plain(v ref.Val) (string, error) {
	switch v := v.(type) {
	case types.String:
		return string(v), nil
	case *typed:
		return printed(v.v), nil
	case *array:
		return v.v.String(), nil
	case types.Null:
		return "", nil
	case types.Timestamp, types.Duration:
		return string(v.ConvertToType(types.StringType).(types.String)), nil
	case *types.Optional:
		if !v.HasValue() {
			return "", nil
		}
		return plain(v.GetValue())
	default:
		b, err := encode(nil, v)
		return string(b), err
	}
}
