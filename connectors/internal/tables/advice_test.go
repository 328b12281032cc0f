package tables

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/configdef"
)

func TestOnlyConnectorsAreAdvisedToEvolve(t *testing.T) {
	err := fmt.Errorf("cannot write: %w", OfTable("t", WithEvolutionAdvice(errors.New("table t is missing: create it"))))
	if want := "cannot write: table t is missing: create it, or set schema.evolution=evolve"; err.Error() != want {
		t.Errorf("a connector's user reads %q", err)
	}
	if text := configdef.PipelineText(err); strings.Contains(text, "evolve") || !strings.Contains(text, "create it") {
		t.Errorf("a pipeline's user reads %q", text)
	}
}
