package mapping

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestRowOperators(t *testing.T) {
	row := []Column{
		{Name: "price", Value: json.Number("3"), Decimal: true}, {Name: "n", Value: json.Number("3")}, {Name: "none"},
	}
	for text, want := range map[string]string{
		"row.price / 2": "1.5", "row.n / 2": "1", "row.n * 0.5": "1.5", "row.price * row.n": "9",
		"row.none * row.n": "<nil>", "row.none > 5": "false", "row.n <= 3.0": "true", "row.n < 3": "false",
		"[1, 2].map(x, x + row.n)[1]": "5", "row.n + 'a'": "cannot compute int + string", "row.n / 0": "division by zero",
	} {
		m, err := Compile("{'x': "+text+"}", 1000)
		if err != nil {
			t.Fatal(err)
		}
		_, out, err := m.ApplyRow(t.Context(), &Change{Row: row})
		if err != nil && !strings.HasPrefix(err.Error(), want) || err == nil && fmt.Sprint(out[0].Value) != want {
			t.Errorf("%s: %v, %v; want %s", text, out, err, want)
		}
	}
}

// Column b is dropped by the function, and c is missing in the source's log.
func TestWithoutLostTypes(t *testing.T) {
	message := func(row, types string) string {
		return `{"data":[{"a":"1"` + row + `}],"isDdl":false,"mysqlType":{"a":"int",` + types + `"c":"text"}}`
	}
	given := message(`,"b":"2"`, `"b":"int",`)
	for made, want := range map[string]string{
		message("", `"b":"int",`): message("", ""), " " + given: " " + given, `{"mysqlType"`: `{"mysqlType"`,
	} {
		if got := WithoutLostTypes([]byte(given), []byte(made)); string(got) != want {
			t.Errorf("%s became %s", made, got)
		}
	}
}
