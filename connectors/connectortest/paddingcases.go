package connectortest

// paddedKeysCase has keys of char(n) with their padding, as PostgreSQL and Oracle send them.
func paddedKeysCase(r *eventRun) {
	t := r.declare("t", "1 id* character(3); 2 val int")
	t.definition.Dialect = "postgres"
	t.load(cells("a  ", 1), cells("b  ", 2), cells("c  ", 3), cells("   ", 4), cells("e  ", 5))
	r.expect("t", "val", "1", "2", "3", "4", "5")
	t.put("a  ", 6)
	t.remove("b  ")
	t.remove("   ")
	t.remove("c  ")
	t.put("d  ", 7)
	r.expect("t", "val", "5", "6", "7")
	t.load(cells("a  ", 6), cells("d  ", 8))
	r.expect("t", "val", "6", "8")
}
