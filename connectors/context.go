package connectors

import "github.com/millrace/millrace/connectors/record"

// The config keys of a source that reads the context of transactions. They need a stream topic.
const (
	// ContextTableKey names the table whose inserted and updated rows are contexts, as schema.name.
	ContextTableKey = "context.table"
	// ContextPrefixKey is the prefix of the log's messages that are contexts.
	ContextPrefixKey = "context.prefix"
	// ContextExcludeKey lists the members that the worker removes from each context.
	ContextExcludeKey = "context.exclude"
)

// ContextEventKind is the type of a ContextEvent.
type ContextEventKind uint8

// The kinds of context events.
const (
	// ContextWritten has a context, as a row or a text.
	ContextWritten ContextEventKind = iota
	// ContextRevoked says that a rollback has undone the context with the same Number.
	ContextRevoked
	// ContextAbandoned says that the source will never read the rest of the transaction.
	ContextAbandoned
)

// ContextEvent tells the worker of an application's context for a transaction, such as its user. A
// source returns a *ContextEvent as the Value of a record, in order with the changes. The worker
// attaches the context to those changes, and writes no message for the event. A source that reads a
// transaction again may repeat all its events.
type ContextEvent struct {
	Kind ContextEventKind
	// Transaction is as in record.Source. It is empty for a context outside a transaction.
	Transaction string
	// Number identifies the context within its transaction, if the source can revoke it.
	Number int
	// Table and Row have a row of the context table. Without a Table, Text has a JSON object.
	Table *record.Table
	Row   record.Row
	Text  []byte
	// Partial means that the log may lack members of Text.
	Partial bool
}

// ContextIncompleteMember marks a context that lacks members, so that an audit log keeps that fact.
const ContextIncompleteMember = "_incomplete"
