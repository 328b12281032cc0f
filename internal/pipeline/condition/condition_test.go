package condition

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/kafka"
)

// canalChange decodes a change of the table shop.orders. old is JSON, and may be null.
func canalChange(t *testing.T, op, row, old string) *change.Change {
	codec, err := change.NewCodec(convert.Config{})
	if err != nil {
		t.Fatal(err)
	}
	value := fmt.Sprintf(`{"database":"shop","table":"orders","type":%q,"isDdl":false,"pkNames":["id"],`+
		`"mysqlType":{"id":"int","state":"varchar(9)"},"sqlType":{"id":4,"state":12},"es":1,"ts":1,`+
		`"data":[%s],"old":%s}`, op, row, old)
	m, err := codec.Decode(&kafka.Fetched{Topic: "orders", Value: []byte(value)})
	if err != nil || len(m.Changes) != 1 {
		t.Fatalf("%s gives %d changes: %v", value, len(m.Changes), err)
	}
	return &m.Changes[0]
}

func TestUnknownOldValueDecidesNothing(t *testing.T) {
	for text, op := range map[string]string{
		`row.state == "paid" && before.state != "paid"`: "UPDATE", `before.state == null`: "UPDATE",
		`row.total == null`: "DELETE",
	} {
		when, err := mapping.CompileWhen(text)
		if err != nil {
			t.Fatal(err)
		}
		got, err := Selects(t.Context(), when, canalChange(t, op, `{"id":"1","state":"paid"}`, "null"))
		if err == nil {
			t.Errorf("%s gives %t without the old values", text, got)
		}
	}
}

func TestSelects(t *testing.T) {
	const paid, becomesPaid = `{"id":"1","state":"paid"}`, `row.state == "paid" && before.state != "paid"`
	for _, c := range []struct {
		name, when, op, old string
		want                bool
	}{
		{"no condition", "", "INSERT", "null", true},
		{"another table", `table == "items"`, "INSERT", "null", false},
		{"an insert has no old values", `before.state == null`, "INSERT", "null", true},
		{"a change to the value", becomesPaid, "UPDATE", `[{"state":"new"}]`, true},
		{"a change from another value", `before.state == "sent"`, "UPDATE", `[{"state":"new"}]`, false},
		{"the key is known without old values", `before.id == 1`, "UPDATE", "null", true},
		{"a delete shows its last row", `row.state == "paid" && before.state == "paid"`, "DELETE", "null", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			when, err := mapping.CompileWhen(c.when)
			if err != nil {
				t.Fatal(err)
			}
			got, err := Selects(t.Context(), when, canalChange(t, c.op, paid, c.old))
			if err != nil || got != c.want {
				t.Errorf("%s gives %t, %v", c.when, got, err)
			}
		})
	}
}
