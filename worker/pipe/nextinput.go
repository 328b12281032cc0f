package pipe

import "github.com/millrace/millrace/internal/kafka"

// NextInput returns the results of steps as the next step inside a task gets them, with the same ids.
func NextInput(in []kafka.Fetched, out []Outcome) []kafka.Fetched {
	next, _ := resultsOf(in, out)
	return next
}
