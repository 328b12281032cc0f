package status

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/telemetry/health"
)

func TestUnfitRecordIsShownOnce(t *testing.T) {
	t.Parallel()
	both := []health.Problem{
		{Code: connectors.CodeRecordUnfit, Kind: health.Failed}, {Code: connectors.CodeRecordUnfit, Kind: health.Finding},
	}
	for _, problems := range [][]health.Problem{both, both[1:]} {
		if got := withoutRepeatedRefusal(problems); len(got) != 1 || got[0].Kind != problems[0].Kind {
			t.Errorf("%v became %v", problems, got)
		}
	}
}
