package cutover

import "testing"

func TestGrantCoversOnlyNarrowerGrants(t *testing.T) {
	database := mysqlGrant{privilege: "SELECT", database: "shop"}
	table, column, otherTable, otherColumn, update := database, database, database, database, database
	table.table, otherTable.table = "users", "Users"
	column.table, column.column = "users", "email"
	otherColumn.table, otherColumn.column = "users", "name"
	update.privilege = "UPDATE"
	for _, c := range []struct {
		atSource, inTarget mysqlGrant
		want               bool
	}{
		{database, table, true},
		{table, column, true},
		{column, column, true},
		{table, database, false},
		{column, table, false},
		{column, otherColumn, false},
		{table, otherTable, false},
		{database, update, false},
	} {
		if got := c.atSource.covers(c.inTarget); got != c.want {
			t.Errorf("%+v covers %+v: %v", c.atSource, c.inTarget, got)
		}
	}
}

func TestRevocationQuotesNames(t *testing.T) {
	for want, g := range map[string]mysqlGrant{
		"REVOKE SELECT ON *.* FROM 'a'@'%';":                {"'a'@'%'", "SELECT", "", "", ""},
		"REVOKE UPDATE (`c``1`) ON `d`.`t 1` FROM 'a'@'%';": {"'a'@'%'", "UPDATE", "d", "t 1", "c`1"},
	} {
		if got := g.revocation(&Pool{}); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
