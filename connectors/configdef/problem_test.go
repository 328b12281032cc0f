package configdef

import (
	"encoding/json"
	"slices"
	"testing"
)

// A worker sends the problems of its plugins to the leader as JSON.
func TestProblemsHaveKinds(t *testing.T) {
	spec := New(
		Key{Name: "host", Type: String, Required: true, Doc: "Host."},
		Key{Name: "port", Type: Int, Default: "1", Doc: "Port."},
		Key{Name: "service", Type: String, Default: "", AliasOf: "port", Doc: "Port."},
	)
	given := map[string]string{"service": "x", "hots": "h"}
	_, problems := spec.Parse(given)
	text, err := json.Marshal(append(problems, spec.Unknown(given)...))
	if err != nil {
		t.Fatal(err)
	}
	var got []Problem
	if err := json.Unmarshal(text, &got); err != nil {
		t.Fatal(err)
	}
	want := []Problem{
		{Kind: MissingKey, Key: "host", Message: `Missing required configuration "host" which has no default value.`},
		{
			Kind: InvalidValue, Key: "service", Value: "x", Cause: "Not a number of type INT",
			Message: "Invalid value x for configuration service: Not a number of type INT",
		},
		{
			Kind: UnknownKey, Key: "hots", Value: "h", Suggestion: "host",
			Message: `Unknown configuration key "hots". Did you mean "host"?`,
		},
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
