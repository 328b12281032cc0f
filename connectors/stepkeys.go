package connectors

// These keys of the connector that runs steps are also known to the worker.
const (
	// OldRowsKey selects the tables whose old rows a step transforms.
	OldRowsKey = "transform.old.rows"
	// TransactionChangesMaxKey limits the changes of a transaction that a function gets in one call.
	TransactionChangesMaxKey = "function.transaction.changes.max"
	// TransactionBytesMaxKey limits the size of such a transaction.
	TransactionBytesMaxKey = "function.transaction.bytes.max"
)
