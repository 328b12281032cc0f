// Package backlog decides which records of a pipeline's topics its targets still need. Only
// delivery removes a record, so each deletion of records or topics asks this package first. It does
// no I/O.
//
//	State   which records the readers have yet to deliver
//	Route   whether a target needs them, if an edit ends their way
//	Marks   when delivered records have been kept for long enough
//	Meter   how large the undelivered records are
//	Wait    the order that makes a source wait
package backlog
