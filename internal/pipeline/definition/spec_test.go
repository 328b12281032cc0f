package definition

import (
	"encoding/json"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func defined(t *testing.T, spec api.PipelineSpec) *Definition {
	t.Helper()
	d, err := Define(spec)
	if err != nil {
		t.Fatal(err)
	}
	return d
}

func TestTargetNames(t *testing.T) {
	t.Parallel()
	for url, want := range map[string]string{
		"postgres://dw/x":             "orders sales.orders old.2020",
		"postgres://dw/x?schema=copy": "copy.orders copy.sales_orders copy.old_2020",
		"mysql://dw/x":                "orders sales_orders old_2020",
		"opensearch://dw/shop-":       "shop-orders shop-sales_orders shop-old_2020",
		"iceberg+file:///x":           "public.orders sales.orders old.2020",
		"file:///x":                   "public/orders sales/orders old_2020",
	} {
		text := edited("mysql", "postgres", "postgres://loader@dw/warehouse", url) + "routes: [{from: log_*, to: old.$1}]"
		d := defined(t, mustParse(t, text))
		var got []string
		for _, table := range []string{"public.orders", "sales.orders", "sales.log_2020"} {
			got = append(got, d.NamingOf(d.Targets[0]).Name("source", table))
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: %v, want %s", url, got, want)
		}
	}
}

func TestPatterns(t *testing.T) {
	t.Parallel()
	tables := []string{"a.tmp_1", "tmp_a.b", "a.Tmp_1", "a.x, (y)", "a.*", "a.b.c"}
	for pattern, want := range map[string]string{
		"tmp_*": "a.tmp_1", "tmp_*.*": "tmp_a.b", "x, (y)": "a.x, (y)", Literal("*"): "a.*", "a.b.c": "a.b.c", "c": "",
	} {
		got := slices.DeleteFunc(slices.Clone(tables), func(table string) bool { return !Matcher(pattern)(table) })
		if strings.Join(got, "|") != want {
			t.Errorf("%s matches %q, want %s", pattern, got, want)
		}
	}
}

func TestSecrets(t *testing.T) {
	t.Parallel()
	spec := mustParse(t, fullFile(t))
	shown := HideSecrets(spec)
	changes := Diff(spec, mustParse(t, strings.ReplaceAll(fullFile(t), "s3cret", "s3cret2")))
	text, _ := json.Marshal([]any{shown, changes})
	if strings.Contains(string(text), "s3cret") || !strings.Contains(string(text), "${file:") || len(changes) != 5 {
		t.Errorf("shown: %s", text)
	}
	if restored, err := RestoreSecrets(shown, spec); err != nil || !reflect.DeepEqual(restored, spec) {
		t.Errorf("restored: %+v, %v", restored, err)
	}
	shown.Sources[0].URL = strings.Replace(shown.Sources[0].URL, "db1", "elsewhere", 1)
	if _, err := RestoreSecrets(shown, spec); err == nil {
		t.Error("the password was restored for another host")
	}
}
