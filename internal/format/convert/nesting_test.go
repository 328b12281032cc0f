package convert

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/kafka"
)

// A record that is nested deeper than docs/limits.md allows is an error of its own, whatever reads it.
func TestDeepRecord(t *testing.T) {
	t.Parallel()
	nested := func(levels int) []byte {
		return []byte(`{"a":` + strings.Repeat("[", levels-1) + strings.Repeat("]", levels-1) + "}")
	}
	for _, format := range []string{JSON, CanalJSON} {
		d, err := NewDecoder(Config{Key: String, Value: format})
		if err != nil {
			t.Fatal(err)
		}
		if _, err := d.Decode(nil, kafka.Fetched{Value: nested(10_001)}); err == nil {
			t.Errorf("%s takes 10,001 levels", format)
		}
	}
	d, err := NewDecoder(Config{Key: String, Value: JSON})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Decode(nil, kafka.Fetched{Value: nested(10_000)}); err != nil {
		t.Errorf("10,000 levels: %v", err)
	}
}
