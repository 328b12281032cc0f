// Package httpsink pushes records in batches to an HTTP endpoint: a function, a webhook, an ingest API.
//
//	records ──► items ──► batches of one topic partition ──► requests ──► accepted, retried, or blamed
//
// A key is in at most one batch at a time, so its events keep their order (I4). The worker gives the
// task its records ahead, and calls Put for the answered records. So a slow request delays only
// its own keys. Put also sends records that the task has not seen yet, and waits for them.
//
// HTTP has no transaction, so this is at least once: an answer that is lost, or a worker that dies, has items sent again. Each item has an id that
// stays the same, each request a key that stays the same as long as its items do, and both the epoch of the task that sends: that is what a
// receiver needs to have each item count once. Within a task what was accepted is remembered until the worker has stored the offsets, so that
// one guilty record does not have its neighbours sent again (I3, as far as it goes here).
package httpsink
