package mapping

import (
	"slices"
	"testing"

	"cel.dev/cel-go/cel"

	"github.com/millrace/millrace/internal/function/exprcolumns"
)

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

// A variable that the analysis does not know would count as a constant.
func TestUsageKnowsAllVariables(t *testing.T) {
	for _, environment := range []func() (*cel.Env, error){language, rowLanguage} {
		env, err := environment()
		if err != nil {
			t.Fatal(err)
		}
		for _, v := range env.Variables() {
			isName := v.Type().TypeName() != "type" && v.Name() != guardName
			if isName && !slices.Contains(exprcolumns.Analyze(v.Name()).Variables, v.Name()) {
				t.Errorf("exprcolumns does not know the variable %s", v.Name())
			}
		}
	}
}
