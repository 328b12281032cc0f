package herder

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// A change of any size fits into a record, and says whether it is complete.
func TestLargeChangesFit(t *testing.T) {
	t.Parallel()
	many := map[string]string{}
	for i := range 20_000 {
		many[fmt.Sprint("function.env.VARIABLE_", i)] = "1"
	}
	for name, x := range map[string]struct {
		config    map[string]string
		keys      int
		truncated bool
	}{
		"small":      {map[string]string{"name": "a"}, 1, false},
		"long value": {map[string]string{"name": strings.Repeat("长", 1<<20)}, 1, true},
		"many keys":  {many, 0, true},
	} {
		value := encodeChange("c", &commandv1.Change{Index: 7, After: x.config})
		var got storedChange
		if err := json.Unmarshal(value, &got); err != nil {
			t.Fatal(err)
		}
		if len(value) > changeBytesMax || got.ID != 7 || len(got.Diff) != x.keys || got.Truncated != x.truncated {
			t.Errorf("%s: %d bytes, %d keys, truncated %v", name, len(value), len(got.Diff), got.Truncated)
		}
	}
}

// The history shows which version of a function became the current one.
func TestFunctionChangesShowVersions(t *testing.T) {
	t.Parallel()
	diff := changeOf(&commandv1.Change{
		Kind:   commandv1.ChangeKind_CHANGE_KIND_FUNCTION,
		Before: map[string]string{"current": "1"}, After: map[string]string{"current": "2"},
	}).Diff
	if got, _ := json.Marshal(diff); string(got) != `[{"key":"current","old":"1","new":"2"}]` {
		t.Errorf("%s", got)
	}
}
