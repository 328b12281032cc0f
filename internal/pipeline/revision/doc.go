// Package revision compares a new definition with the stored pipeline. It keeps each connector whose
// rows stay right, and lists the tables to load.
//
// The source's config asks for these loads, because a crash could lose a signal, and an old task could
// consume it. The names of connectors and topics contain a random ID. A change that invalidates the
// streams, such as another source, gets a new ID. Its connectors have no offsets, and load all tables.
package revision
