package cutover

import "testing"

func TestAddedObjectsBlockOnlyIfTheyActOnACopy(t *testing.T) {
	for kind, isNote := range map[string]bool{"index": true, "unique index": false, "trigger": false} {
		c := catalogComparer{report: &report{}}
		c.listExtra(catalogEntry{kind: kind, schema: "shop", table: "t", name: "x"}, nil)
		if got := c.report.objects[0]; got.Note != isNote {
			t.Errorf("got %+v", got)
		}
	}
}

func TestHiddenDefinitionDoesNotBlockTheWayBack(t *testing.T) {
	view := catalogEntry{kind: "view", schema: "shop", name: "v"}
	catalog := &sourceCatalog{wanted: []catalogEntry{view}, places: map[string][]string{"shop": {"shop"}}}
	for _, returns := range []bool{false, true} {
		c := catalogComparer{Databases: withinMySQL, report: &report{}, catalog: catalog, returns: returns}
		c.listMissing(t.Context(), map[catalogEntry]catalogEntry{view: view})
		if got := c.report.objects; len(got) != 1 || got[0].Note != returns {
			t.Errorf("returns %t gives %+v", returns, got)
		}
	}
}
