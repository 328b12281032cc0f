package definition

import "testing"

func TestEscapesOfJSON(t *testing.T) {
	t.Parallel()
	text := `{"pipeline": "p", "tables": ["\ud83d\ude00\\/"],
		"sources": [{"url": "mysql:\/\/u@a\/d"}], "targets": [{"url": "postgres://u@b/d"}]}`
	spec, err := ParseFile([]byte(text))
	if err != nil || spec.Tables[0] != `😀\/` || !IsFile([]byte(text)) {
		t.Errorf("tables %q: %v", spec.Tables, err)
	}
}
