package parked

import "encoding/json"

// TransactionsNote names a sink's note that lists its waiting transactions for users, as Queues. Row has
// a transaction's id. The note is outdated unless the sink reports a problem.
const TransactionsNote = "waiting.transactions"

// TransactionsOfSink returns the content of the TransactionsNote.
func TransactionsOfSink(notes map[string]json.RawMessage) (all []*Queue) {
	var queues []Queue
	_ = json.Unmarshal(notes[TransactionsNote], &queues) // the status names them too
	for i := range queues {
		all = append(all, &queues[i])
	}
	return all
}
