package mapping

import "testing"

func TestIsDeterministic(t *testing.T) {
	for text, want := range map[string]bool{
		`row.status == "paid"`: true,
		`table == "t" ? row.change("id", sha256(string(key.id))) : keep`:                        true,
		`row.with({"n": row.tags.filter(x, type(x) == string).size()})`:                         true,
		`{"value": value.rows(r, r.change("email", "***"))}`:                                    true,
		`value != null && value.table == "t" ? {"value": value.rows(r, r.without("a"))} : keep`: true,
		`row.with({"seen": commit_time})`:                                                       false,
		`origin == "log" && row.id > 0`:                                                         false,
		`op != "delete"`:                                                                        true,
		`op != "update"`:                                                                        false,
		`row.with({"was": before.status})`:                                                      false,
		`{"value": value.rows(r, r.with({"at": timestamp}))}`:                                   false,
		`{"value": value.rows(r, r.with({"at": value.es}))}`:                                    false,
		`{"value": value.rows(r, r.with({"all": text({"a": value})}))}`:                         false,
		`value.data[0].status == "paid"`:                                                        false,
		`row.`:                                                                                  false,
	} {
		if IsDeterministic(text) != want {
			t.Errorf("%s: want %v", text, want)
		}
	}
}
