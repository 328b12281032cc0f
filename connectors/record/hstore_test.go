package record

import "testing"

func TestHstoreKeepsItsSpelling(t *testing.T) {
	t.Parallel()
	got, err := hstoreJSON([]byte("\"a\"=>\"1\n\\\"2\", \"b\"=>NULL"))
	if want := `{"a":"1\u000a\"2","b":null}`; err != nil || string(got) != want {
		t.Errorf("got %s, %v; want %s", got, err, want)
	}
}
