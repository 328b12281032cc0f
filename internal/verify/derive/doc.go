// Package derive runs a source's rows through the steps of a pipeline, outside its tasks. The
// comparison and the preview use it.
//
//	source's reader ─► Canal JSON ─► mappings, functions, joins, sums ─► verify.Derived
//
// Mappings and functions are the product's own, through a Runtime. Joins and sums have a second
// implementation here, without stored state, so the comparison also checks the one in the worker.
//
// A step may change keys, add columns and write to other tables, and only its results show that.
// So a comparison starts with the cheapest assumption: each result has its source row's table and
// key. It starts again when a row proves otherwise (compare.go).
//
// Behind row mappings that name their columns (footprint.go), most rows need no messages: shortcut.go
// lets the comparison predict their results from the source's table.
//
// An Engine and its routes belong to one goroutine at a time.
package derive
