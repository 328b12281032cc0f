package notation

// Evidence has the conventions that unambiguous values have shown, for the ambiguous values of one
// column in one delivery. A delivery is a file, or a batch of messages. All sets are of one kind.
type Evidence struct {
	// Column is from the column in this delivery, and Delivery from all its columns.
	Column, Delivery Reading
	// PastColumn and PastTable are the same for earlier deliveries.
	PastColumn, PastTable Reading
	// Departs is true if the delivery differs from the earlier ones: a column shows another
	// convention, or the file has another separator. Conforms is true if a column shows its old one.
	Departs, Conforms bool
}

// Choose returns the reading of the ambiguous values. The result is not single if the evidence
// conflicts, and 0 if there is none.
func (e Evidence) Choose() Reading {
	switch {
	case e.Column != 0 && e.Conforms && !e.Delivery.IsSingle(): // a typing error must not turn a column
		return e.Column | e.PastColumn
	case e.Column != 0:
		return e.Column
	case e.Departs:
		return e.Delivery
	case e.PastColumn.IsSingle() && (e.Conforms || e.Delivery == 0):
		return e.PastColumn
	case e.PastColumn.IsSingle():
		return e.PastColumn | e.Delivery
	case e.Delivery != 0:
		return e.Delivery
	}
	return e.PastColumn | e.PastTable
}

// Meanings returns the plain forms of an ambiguous text.
func (f Form) Meanings(text []byte) (meanings []string) {
	for rest := f.Readings; rest != 0; rest &^= rest.first() {
		meanings = append(meanings, string(f.Rewrite(text, rest.first())))
	}
	return meanings
}
