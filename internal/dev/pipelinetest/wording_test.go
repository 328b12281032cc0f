package pipelinetest

import (
	"encoding/json"
	"regexp"
	"testing"
)

// connectorWords matches the keys and phrases of connectors that a pipeline's file has other words for.
// It does not use the product's vocabulary, so that it finds the gaps in it.
var connectorWords = regexp.MustCompile(`for configuration |required configuration|configuration key|` +
	`step \\?"(function|select)|[ ("](transforms\.\w+\.|(table|collection)\.(in|ex)clude\.list|\w+\.name\.format|` +
	`table\.(routes|shape|(events|replace|merge)\.enabled)|drop\.enabled|shard\.column|topic\.prefix|stream\.topic|` +
	`database\.(hostname|port|dbname|user)|connection\.(url|uri|user)|function\.name|aggregate\.\w)`)

// checkWording fails a test if any text of a plan or status has the words of connectors.
func checkWording(t *testing.T, answer any) {
	t.Helper()
	text, err := json.Marshal(answer)
	check(t, err)
	if at := connectorWords.FindIndex(text); at != nil {
		t.Errorf("a pipeline's user reads %q in: %.400s", text[at[0]:at[1]], text[max(at[0]-200, 0):])
	}
}
