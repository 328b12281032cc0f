package snapshot

// Altered has a table described, because it is new or its definition may have changed. Called on the stream's
// goroutine.
func (n *Snapshot[K, P, T]) Altered(id K) {
	if n != nil {
		n.owed.Altered(id)
	}
}
