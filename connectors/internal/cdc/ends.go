package cdc

// Ends tells a worker that waits for the ends of the log's transactions where they are. Owned by the stream's goroutine.
type Ends struct {
	Whole  bool // the worker waits for them: connectors.SourceContext
	within bool // the last batch ended within a transaction
}

// Due reports whether a batch of so many records should be handed on where the log has nothing more for the moment.
func (e *Ends) Due(inTxn bool, records int) bool {
	if e.Whole {
		return !inTxn && (e.within || records > 0)
	}
	return records > 0
}

// Within notes, and returns, whether a batch that is handed on ends within a transaction. skipping: the connection was lost within one, and the log is being read
// up to the place again.
func (e *Ends) Within(inTxn, skipping bool) bool {
	e.within = inTxn || e.within && skipping
	return e.within
}

// Full reports whether a batch should be handed on at the end of a transaction although the log has more. Otherwise
// nearly all batches of a backlog would end within a transaction. rows and bytes are the limits of a batch.
func (e *Ends) Full(b *Batch, rows, bytes int) bool {
	return e.Whole && (e.within || 4*len(b.Records) >= 3*rows || 4*b.Size >= 3*bytes)
}

// Resume notes whether the stored offset is within a transaction.
func (e *Ends) Resume(within bool) { e.within = within }
