// Package join keeps joins and sums of captured tables current.
//
// One task reads all tables, and stores their rows by primary key. Each change is compared with the stored row, so
// repeated snapshot rows, deletes that have only a key, and updates without large values all give the right result.
// Changes mark results, and each marked result is written once before the next commit.
//
// The keys of the state have these parts, separated by NUL bytes:
//
//	t, input                      the table's shape
//	r, input, primary key         a row, with the place of its last record
//	i, index, value, primary key  an entry of an index
//	g, group                      the totals of a group
package join
