package snapshot

// EmptiedPolled is Emptied for a table whose copies follow by reloads. It also announces the
// truncation while the table is being read, and that read begins again.
func (n *Snapshot[K, P, T]) EmptiedPolled(id K, d Description, transaction string) bool {
	if !n.announcer.describes(d.Handle, d.Shape) || !n.announcer.Options.SkipTruncate {
		return false
	}
	if n.loads.Reading(id) {
		n.inFlight.raiseEpoch(id)
		n.requests.Anew(id)
	}
	n.requests.announceTruncation(id, &d, transaction)
	return true
}
