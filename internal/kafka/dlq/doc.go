// Package dlq reads dead letters, groups them by cause, and writes them back to their topics.
//
// A replay notes what it has written back in the transaction that writes it, so that each letter counts as replayed
// exactly if it is. The letters themselves stay in their queue.
package dlq
