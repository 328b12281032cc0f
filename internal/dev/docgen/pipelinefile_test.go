package docgen

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

func generatePipelineFile(t *testing.T) (page, schema string) {
	t.Helper()
	sources, err := filepath.Glob(root + "/internal/api/*.go")
	if err == nil {
		page, schema, err = PipelineFile(sources...)
	}
	if err != nil {
		t.Fatal(err)
	}
	return page, schema
}

func TestPipelineFileIsWhatIsCheckedIn(t *testing.T) {
	page, schema := generatePipelineFile(t)
	testkit.Golden(t, filepath.Join(dir, "pipeline-file.md"), page)
	testkit.Golden(t, filepath.Join(dir, "pipeline.schema.json"), schema)
}

// pipelineValidator returns a function that checks a file as an editor does.
func pipelineValidator(t *testing.T) func(file string) error {
	t.Helper()
	_, text := generatePipelineFile(t)
	compiler := jsonschema.NewCompiler()
	document, err := jsonschema.UnmarshalJSON(strings.NewReader(text))
	if err == nil {
		err = compiler.AddResource("pipeline.schema.json", document)
	}
	if err != nil {
		t.Fatal(err)
	}
	schema := compiler.MustCompile("pipeline.schema.json")
	return func(file string) error {
		var value any
		if err := yaml.Unmarshal([]byte(file), &value); err != nil {
			t.Fatalf("%v\n%s", err, file)
		}
		return schema.Validate(value)
	}
}

var pipelineBlock = regexp.MustCompile("(?ms)^```yaml\n(pipeline: .*?)^```$")

func TestPipelinesInPagesAreValid(t *testing.T) {
	validate, n := pipelineValidator(t), 0
	for name, text := range written(t) {
		for _, block := range pipelineBlock.FindAllStringSubmatch(text, -1) {
			n++
			if _, err := definition.ParseFile([]byte(block[1])); err != nil {
				t.Errorf("%s: %v", name, err)
			}
			if err := validate(block[1]); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
	}
	if n < 15 {
		t.Errorf("found only %d pipelines: does the expression still match?", n)
	}
}

func TestSchemaAgreesWithParser(t *testing.T) {
	const source = "pipeline: p\nsources: [{url: 'mysql://u@h/d', config: {snapshot.max.threads: 4}}]\n"
	const file = source + "targets: [{url: 'postgres://u@h/d'}]\n"
	const join = file + "steps: [{join: {table: a, with: {b: {table: b, on: id=id, as: object, "
	validate := pipelineValidator(t)
	for text, valid := range map[string]bool{
		file: true,
		file + "verify: {every: off, repair: false}": true,
		join + "missing: null}}}}]":                  true,
		join + "missing: skip}}}}]":                  false,
		join + "fields: [a]}}}}]":                    false,
		file + "tables: orders":                      false,
		file + "verify: {rows_per_second: fast}":     false,
		source:                                       false,
	} {
		_, parsed := definition.ParseFile([]byte(text))
		if checked := validate(text); (checked == nil) != valid || (parsed == nil) != valid {
			t.Errorf("%s\nschema: %v\nparser: %v\nwant valid: %t", text, checked, parsed, valid)
		}
	}
}
