package docgen

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"strings"
)

// Findings returns the page of all codes, from the source text of connectors/codes.go.
func Findings(source []byte) (string, error) {
	file, err := parser.ParseFile(token.NewFileSet(), "codes.go", source, parser.ParseComments)
	if err != nil {
		return "", err
	}
	b := &strings.Builder{}
	b.WriteString(findingsIntroduction)
	for _, decl := range file.Decls {
		group, ok := decl.(*ast.GenDecl)
		if !ok || group.Tok != token.CONST {
			continue
		}
		fmt.Fprintf(b, "\n## %s\n| code | meaning |\n|---|---|\n", strings.TrimRight(group.Doc.Text(), ".\n"))
		for _, spec := range group.Specs {
			c := spec.(*ast.ValueSpec)
			meaning, ok := strings.CutPrefix(strings.Join(strings.Fields(c.Doc.Text()), " "), c.Names[0].Name+" means that ")
			if !ok {
				return "", fmt.Errorf("the comment of %s must begin with %q", c.Names[0], c.Names[0].Name+" means that")
			}
			value := strings.Trim(c.Values[0].(*ast.BasicLit).Value, `"`)
			fmt.Fprintf(b, "| `%s` | %s |\n", value, strings.ToUpper(meaning[:1])+meaning[1:])
		}
	}
	return b.String(), nil
}

const findingsIntroduction = `# Codes of problems
<!-- generated from connectors/codes.go by make generate: change the code's comment, not this page -->

Statuses, plans and doctor show a problem's code in brackets. In JSON it is the field "code". Alerts and scripts should
use the code, because messages change. A connector outside this repository may have other codes, or none.

The field "action" names the part of the fix that Millrace can do. The fix contains its command.

| action | in a pipeline | for a plain connector |
|---|---|---|
| reload | millrace pipeline table reload | millrace connector snapshot |
| exclude | millrace pipeline table remove | the source's config |
| reset | millrace pipeline reload | millrace connector offsets reset |
`
