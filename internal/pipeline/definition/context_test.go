package definition

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestContextFields(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"mysql://u@db/shop": "only PostgreSQL", "file:///data": "only databases", "postgres://u@db/shop": "<nil>",
	} {
		err := new(Definition).AddSource("s", api.PipelineSource{URL: url, Context: &api.PipelineContext{Prefix: "p"}})
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", url, err, want)
		}
	}
}

func TestContextTableWithEmptyPart(t *testing.T) {
	t.Parallel()
	for _, table := range []string{"who.", ".who"} {
		s := api.PipelineSource{URL: "mysql://u@db/shop", Context: &api.PipelineContext{Table: table}}
		if err := new(Definition).AddSource("s", s); !strings.Contains(fmt.Sprint(err), "context.table") {
			t.Errorf("%s: %v", table, err)
		}
	}
}
