// Package guard has the rules and the vocabulary of invariant I10: Millrace destroys nothing on its
// own. They are pure, and the leader's controller, the workers and the sinks' driver share them.
package guard

const (
	// FewRows is the number of rows that automatic work may delete or overwrite in a small copy.
	FewRows = 10
	// share limits automatic work in a larger copy to one row in so many.
	share = 5
)

// Exceeds reports whether deleting or overwriting some of a copy's rows needs a user's
// confirmation. That is so for more than FewRows that are over a fifth of the copy.
func Exceeds(rows, copyRows int64) bool {
	return rows > FewRows && rows*share > copyRows
}

// DeletesMuch is Exceeds for deleted rows. It is also true if none of the copy's rows would remain.
func DeletesMuch(rows, copyRows int64) bool {
	return Exceeds(rows, copyRows) || rows > 0 && rows >= copyRows
}

// SafeCopyRows returns a size of a copy from which a number of rows needs no confirmation.
func SafeCopyRows(rows int64) int64 { return rows * share }
