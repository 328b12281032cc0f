// Package sqldb is the contract between the sql sink and its dialects: the interfaces that a dialect
// implements, and the tables, shapes and changes that both sides use. It does no I/O.
package sqldb
