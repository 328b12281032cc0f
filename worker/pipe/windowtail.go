package pipe

import "slices"

// WithdrawTail skips the messages after the newest one that has started, and returns their number. The
// others can then finish without a gap, so that a stop repeats no call. It stops at a table event
// that the function gets.
func (w *Window) WithdrawTail() (n int) {
	for _, t := range slices.Backward(w.tickets) {
		if t.isEvent() && !t.isFinished() || !t.withdraw() {
			break
		}
		n++
	}
	return n
}
