package record

import "testing"

// Types that were read correctly keep their spelling, so that no sink sees a change.
func TestDeclaration(t *testing.T) {
	for _, c := range []struct {
		PostgresType
		want, released string
	}{
		{PostgresType{"numeric(10,2)", "pg_catalog", true}, "numeric(10,2)", "numeric(10,2)"},
		{PostgresType{"point", "pg_catalog", true}, "pg_catalog.point", "pg_catalog.point"},
		{PostgresType{"point[]", "pg_catalog", true}, "point[]", "point[]"},
		{PostgresType{"geometry(Point,4326)", "public", true}, "public.geometry", "public.geometry"},
		{PostgresType{"vector(3)", "public", true}, "public.vector(3)", "public.vector(3)"},
		{PostgresType{"vector(3)[]", "public", true}, "vector(3)[]", "vector(3)[]"},
		{PostgresType{"halfvec(3)", "public", true}, "halfvec(3)", "halfvec(3)"},
		{PostgresType{"hstore", "public", true}, "hstore", "hstore"},
		{PostgresType{"mood", "public", false}, "mood", "mood"},
		{PostgresType{`"a.year"`, "public", false}, `"a.year"`, `"a.year"`},
		{PostgresType{"app.year", "app", false}, "app.year", "app.year"},
		{PostgresType{"year", "public", false}, "public.year", "year"},
		{PostgresType{"blob[]", `"My App"`, false}, `"My App".blob[]`, "blob[]"},
		{PostgresType{"vector", "public", false}, `public."vector"`, "public.vector"},
		{PostgresType{"halfvec", "public", false}, `public."halfvec"`, "halfvec"},
	} {
		if got := c.Declaration(); got != c.want || !SameType(c.released, got) {
			t.Errorf("%+v is %s, want %s, which must equal %s", c.PostgresType, got, c.want, c.released)
		}
	}
	for stored, now := range map[string]string{"date": "public.date", "mood": "app.mood", "year": "public.year[]"} {
		if SameType(stored, now) {
			t.Errorf("%s and %s count as one type", stored, now)
		}
	}
}

func FuzzCutTypeName(f *testing.F) {
	f.Add(`"a(b".c(3)[]`)
	f.Fuzz(func(t *testing.T, decl string) {
		if schema, name, suffix := cutTypeName(decl); schema+name+suffix != decl {
			t.Errorf("%q has the parts %q, %q and %q", decl, schema, name, suffix)
		}
	})
}
