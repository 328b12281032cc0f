package cutover

import "testing"

func TestProgramsDoNotReferToTheSource(t *testing.T) {
	p := programCreator{withinMySQL, &ddlSession{home: "copy"}}
	for _, c := range []struct{ kind, statement, want string }{
		{"view", "CREATE VIEW `v` AS select 1 from `shop`.`t`", "CREATE OR REPLACE VIEW `v` AS select 1 from `copy`.`t`"},
		{"trigger", "TRIGGER shop.g AFTER DELETE ON `shop`.t FOR EACH ROW", "TRIGGER g AFTER DELETE ON t FOR EACH ROW"},
	} {
		if got := p.relocate(catalogEntry{kind: c.kind, schema: "shop"}, c.statement); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}
