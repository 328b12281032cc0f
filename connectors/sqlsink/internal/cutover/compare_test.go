package cutover

import "testing"

// outcome is the effect of an object on a cut-over.
type outcome string

const (
	unlisted outcome = "no entry"
	noted    outcome = "a note"
	blocks   outcome = "a difference"
)

// outcomeOf returns the worst outcome of the objects with a name.
func outcomeOf(r *report, name string) outcome {
	worst := unlisted
	for _, o := range r.objects {
		switch {
		case o.Name != name || o.Reason == "":
		case !o.Note:
			return blocks
		default:
			worst = noted
		}
	}
	return worst
}

// comparerOf returns a comparer for the schema shop, whose table orders is copied to copy.sales.
func comparerOf(dbs Databases, wanted ...catalogEntry) catalogComparer {
	orders := newCopy("orders")
	orders.Schema, orders.Name = "copy", "sales"
	return catalogComparer{
		Databases: dbs, session: &ddlSession{}, report: &report{},
		tables: tableList{orders.CopiedTable}, copies: copyList{orders},
		catalog: &sourceCatalog{wanted: wanted, places: map[string][]string{"shop": {"copy"}}},
	}
}

func TestAddedObjectsBlockOnlyIfTheyActOnACopy(t *testing.T) {
	for e, want := range map[catalogEntry]outcome{
		{kind: "index", table: "sales", name: "x"}:        noted,
		{kind: "unique index", table: "sales", name: "x"}: blocks,
		{kind: "constraint", table: "sales", name: "x"}:   blocks,
		{kind: "trigger", table: "sales", name: "x"}:      blocks,
		{kind: "rule", table: "sales", name: "x"}:         blocks,
		{kind: "policy", table: "sales", name: "x"}:       blocks,
		{kind: "row security", table: "sales"}:            blocks,
		{kind: "inheritance", table: "sales"}:             blocks,
		{kind: "view", name: "x"}:                         noted,
		{kind: "table", name: "x"}:                        noted,
		{kind: "table", name: "millrace_tables"}:          noted,
		{kind: "table", name: "dropped"}:                  blocks,
		{kind: "table", name: "sales__old_1a2b3c4d"}:      blocks,
		{kind: "routine", name: "x"}:                      noted,
		{kind: "routine", name: "tax", signature: "text"}: blocks,
	} {
		tax := catalogEntry{kind: "routine", schema: "shop", name: "tax", signature: "numeric"}
		c := comparerOf(withinPostgres, tax)
		e.schema = "copy"
		c.listExtra(e, map[string]bool{"copy.dropped": true})
		if got := outcomeOf(c.report, e.object().Name); got != want {
			t.Errorf("%+v gives %s, want %s", e, got, want)
		}
	}
}

func TestObjectsThatTheTargetLacks(t *testing.T) {
	for e, want := range map[catalogEntry][2]outcome{ // within a dialect, and between two
		{kind: "table", schema: "shop", name: "orders"}:                    {unlisted, unlisted},
		{kind: "table", schema: "shop", name: "sessions"}:                  {blocks, blocks},
		{kind: "table", schema: "shop", name: "millrace_offsets"}:          {unlisted, unlisted},
		{kind: "table", schema: "unselected", name: "t"}:                   {unlisted, unlisted},
		{kind: "view", schema: "shop", name: "v"}:                          {blocks, blocks},
		{kind: "view", schema: "unselected", name: "v"}:                    {unlisted, unlisted},
		{kind: "procedure", schema: "shop", name: "p"}:                     {blocks, blocks},
		{kind: "event", schema: "shop", name: "e"}:                         {blocks, blocks},
		{kind: "trigger", schema: "shop", table: "orders", name: "x"}:      {blocks, blocks},
		{kind: "trigger", schema: "shop", table: "report", name: "x"}:      {blocks, blocks},
		{kind: "trigger", schema: "shop", table: "sessions", name: "x"}:    {unlisted, unlisted},
		{kind: "unique index", schema: "shop", table: "orders", name: "x"}: {blocks, unlisted}, // indexMover lists it
	} {
		for i, dbs := range []Databases{withinMySQL, mysqlToPostgres} {
			c := comparerOf(dbs, e, catalogEntry{kind: "view", schema: "shop", name: "report"})
			c.listMissing(t.Context(), map[catalogEntry]catalogEntry{})
			if got := outcomeOf(c.report, e.object().Name); got != want[i] {
				t.Errorf("%+v, same dialect %t: got %s, want %s", e, dbs.sameDialect(), got, want[i])
			}
		}
	}
}

func TestTriggerNeedsItsPlaceAndItsText(t *testing.T) {
	wanted := catalogEntry{kind: "trigger", schema: "shop", table: "orders", name: "x", definition: "SET NEW.a=1"}
	for name, c := range map[string]struct {
		change func(*catalogEntry)
		want   outcome
	}{
		"same":         {func(*catalogEntry) {}, unlisted},
		"other body":   {func(e *catalogEntry) { e.definition = "SET NEW.a=2" }, blocks},
		"other blanks": {func(e *catalogEntry) { e.definition = "SET NEW.a = 1" }, blocks},
		"unreadable":   {func(e *catalogEntry) { e.definition = "" }, blocks},
		"other table":  {func(e *catalogEntry) { e.table = "orders" }, blocks},
		"other schema": {func(e *catalogEntry) { e.schema = "shop" }, blocks},
		"other kind":   {func(e *catalogEntry) { e.kind = "index" }, blocks},
	} {
		comparer, present := comparerOf(withinMySQL, wanted), wanted
		present.schema, present.table = "copy", "sales"
		c.change(&present)
		comparer.listMissing(t.Context(), map[catalogEntry]catalogEntry{comparer.identity(present): present})
		if got := outcomeOf(comparer.report, "shop.orders.x"); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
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
