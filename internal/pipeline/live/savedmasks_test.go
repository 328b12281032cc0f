package live

import (
	"testing"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

func TestEditsThatHideSavedValues(t *testing.T) {
	t.Parallel()
	approving := func(columns ...string) api.PipelineSpec {
		return api.PipelineSpec{Approved: map[string][]string{"shop.orders": columns}}
	}
	masking := func(table string) api.PipelineSpec {
		return api.PipelineSpec{Steps: []api.PipelineStep{{Mapping: `row.change("email", "")`, Tables: []string{table}}}}
	}
	mapping := func(text string) api.PipelineSpec {
		return api.PipelineSpec{Steps: []api.PipelineStep{{Mapping: text}}}
	}
	for _, c := range []struct {
		name          string
		before, after api.PipelineSpec
		columns       string
		want          bool
	}{
		{name: "first list with all columns", after: approving("id", "email"), columns: "id,email"},
		{name: "first list without a column", after: approving("id"), columns: "id,email", want: true},
		{name: "first list for unknown columns", after: approving("id", "email"), want: true},
		{name: "longer list", before: approving("id"), after: approving("id", "email"), columns: "id"},
		{name: "shorter list", before: approving("id", "email"), after: approving("id"), columns: "id,email", want: true},
		{name: "new mask", after: masking("orders"), columns: "id,email", want: true},
		{name: "filter", after: mapping(`row.id > 5`), columns: "id,email"},
		{name: "replaced column", after: mapping(`row.with("email", 1)`), columns: "id,email", want: true},
		{name: "added column", after: mapping(`row.with({"tag": 1})`), columns: "id,email"},
		{name: "added to unknown columns", after: mapping(`row.with({"tag": 1})`), want: true},
		{name: "overwritten column", after: mapping(`row.with({"email": ""})`), columns: "id,email", want: true},
		{name: "overwritten addition", after: mapping(`row.with({"score": 0})`), columns: "id", want: true},
		{name: "computed name", after: mapping(`row.with({row.email: 1})`), columns: "id,email", want: true},
		{name: "renamed later", after: mapping(`row.with({"a": 1}).rename("a", "b")`), columns: "id,b", want: true},
		{
			name: "added beside a mask", before: mapping(`row.change("email", "")`),
			after: mapping(`row.with({"tag": row.?a.orValue(1)}).change("email", "")`), columns: "id,email",
		},
		{
			name: "added in a branch", before: mapping(`has(row.id) ? row.with({"a": 1}) : drop`),
			after: mapping(`has(row.id) ? row.with({"a": 1, "b": 2}) : drop`), columns: "id,a",
		},
		{
			name: "added with a stricter mask", before: mapping(`row.change("email", row.email + "")`),
			after: mapping(`row.change("email", "").with({"tag": 1})`), columns: "id,email", want: true,
		},
		{
			name: "other value of an addition", before: mapping(`row.with({"a": row.email})`),
			after: mapping(`row.with({"a": ""})`), columns: "id", want: true,
		},
		{
			name: "removed addition", before: mapping(`row.with({"a": row.email}).without("email")`),
			after: mapping(`row.without("email")`), columns: "id", want: true,
		},
		{name: "same mask", before: masking("orders"), after: masking("orders"), columns: "id,email"},
		{name: "mask of another table", after: masking("users"), columns: "id,email"},
	} {
		before, after := &stored.Pipeline{Spec: c.before}, &stored.Pipeline{Spec: c.after}
		saved := guard.SavedTable{Table: "shop.orders", Columns: c.columns, Added: "score"}
		if got := HidesMore(before.MasksOf("target"), after.MasksOf("target"), saved); got != c.want {
			t.Errorf("%s: hidesMore is %t, want %t", c.name, got, c.want)
		}
	}
}
