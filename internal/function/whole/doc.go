// Package whole cuts streams into the transactions of their sources, for a function that takes each
// transaction in one call.
//
//	messages ──► Assembler (one for each stream) ──► Queue ──► calls
//
// The writers of a stream keep the target's tables in the source's order, and put an omission in the
// place of each change that they leave out. So a transaction is whole when a change of another
// transaction, or a final commit mark, follows it. Fetches, restarts and loaded rows end none.
//
// The package has no goroutines, clock or I/O.
package whole
