package sqldb

import "context"

// SmallBatch has a few changes, and the offset that follows them.
type SmallBatch struct {
	Claim  Claim
	Next   int64
	Tables []TableChanges
}

// SmallCommitter is a database that needs fewer round trips if it gets a whole transaction at once.
type SmallCommitter interface {
	// CommitSmall reports whether it has committed a batch. Without an error, false means that it has
	// changed nothing, and a Transaction must find the cause. After an error, the outcome is unknown.
	CommitSmall(ctx context.Context, batch SmallBatch) (bool, error)
}
