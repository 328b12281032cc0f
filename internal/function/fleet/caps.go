package fleet

const (
	// busyWeight is the share of a busy task, relative to the reserve of an idle one.
	busyWeight = 20
	// startRate is the part of its rate that a new task gets while the others still hold the cap.
	startRate = 0.01
)

// Caps limit the changes in flight and per second. Zero is no cap.
type Caps struct {
	Calls int
	Rate  float64
}

// User is a task that uses a function.
type User struct {
	// Share is its result of the previous Divide. It is zero for a new task.
	Share    Caps
	Busy     bool
	InFlight int
}

// Divide returns each task's share of the caps. Busy tasks share them equally, and idle ones keep
// a small reserve. Each task gets at least one call and some rate.
//
// A share shrinks at once, but grows only by the part that no task holds. The caps therefore also
// hold while the result has reached only some tasks.
func Divide(caps Caps, users []User) []Caps {
	free, weights := caps, 0
	for _, u := range users {
		free.Calls -= u.heldCalls()
		free.Rate -= u.Share.Rate
		weights += u.weight()
	}
	shares := make([]Caps, len(users))
	spare, weightsLeft := max(caps.Calls-len(users), 0), weights
	for i, u := range users {
		if caps.Calls > 0 {
			part := spare * u.weight() / weightsLeft
			spare, weightsLeft = spare-part, weightsLeft-u.weight()
			shares[i].Calls = approach(u.heldCalls(), 1+part, &free.Calls)
		}
		if caps.Rate > 0 {
			due := caps.Rate * float64(u.weight()) / float64(weights)
			shares[i].Rate = max(approach(u.Share.Rate, due, &free.Rate), due*startRate)
		}
	}
	return shares
}

func (u User) heldCalls() int { return max(u.Share.Calls, u.InFlight, 1) }

func (u User) weight() int {
	if u.Busy {
		return busyWeight
	}
	return 1
}

// approach moves held towards due, and takes any growth from free.
func approach[T int | float64](held, due T, free *T) T {
	next := min(due, held+max(*free, 0))
	*free -= max(next-held, 0)
	return next
}
