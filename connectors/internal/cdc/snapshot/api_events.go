package snapshot

// Altered has a table described, because it is new or its definition may have changed. Called on the stream's
// goroutine.
func (n *Snapshot[K, P, T]) Altered(id K) {
	if n != nil {
		n.owed.Altered(id)
	}
}

// MarksOmissions reports whether the stream must call MarkOmission. n may be nil.
func (n *Snapshot[K, P, T]) MarksOmissions() bool { return n != nil && n.omissions.MarksOmissions() }

// MarkOmission notes in the stream's batch that a transaction may lack changes of a table, which
// only a load or reload covers.
func (n *Snapshot[K, P, T]) MarkOmission(id K, transaction string) {
	n.omissions.MarkOmission(id, transaction)
}
