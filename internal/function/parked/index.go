package parked

import "sort"

// marksMax bounds an index. A parked key can keep all later entries in the topic.
const marksMax = 4096

// Index finds entries in the topic by their numbers. The zero value knows only the topic's start.
type Index struct{ marks []mark }

// mark says that the entries after a number have at least an offset.
type mark struct{ number, offset int64 }

// Add notes that the entries after a number have at least an offset. Both must not decrease.
func (x *Index) Add(number, offset int64) {
	if last := len(x.marks) - 1; last >= 0 && x.marks[last].number == number {
		x.marks = x.marks[:last]
	}
	if len(x.marks) == marksMax {
		for i := range marksMax / 2 {
			x.marks[i] = x.marks[2*i]
		}
		x.marks = x.marks[:marksMax/2]
	}
	x.marks = append(x.marks, mark{number, offset})
}

// After returns an offset at or before the first entry after a number.
func (x *Index) After(number int64) int64 {
	if n := x.countUpTo(number); n > 0 {
		return x.marks[n-1].offset
	}
	return 0
}

// Forget drops the marks that only lower numbers need.
func (x *Index) Forget(number int64) { x.marks = x.marks[max(0, x.countUpTo(number)-1):] }

func (x *Index) countUpTo(number int64) int {
	return sort.Search(len(x.marks), func(i int) bool { return x.marks[i].number > number })
}
