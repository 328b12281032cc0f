package whole

import (
	"slices"
	"strconv"
	"strings"
)

const (
	notePrefix = "txn"
	// noteBytesMax keeps a note within the default of Kafka's offset.metadata.max.bytes.
	noteBytesMax = 3500
)

// Progress is the stored place in a stream. It never lies inside a transaction.
type Progress struct {
	// Offset precedes all unfinished transactions.
	Offset int64
	// The transactions that begin before ahead are finished, unless they contain an offset in unfinished.
	ahead      int64
	unfinished []int64
}

// Note returns the text to store with the offset. If too many transactions wait, it forgets that later
// ones have finished, so a restart repeats their calls.
func (p Progress) Note() string {
	if p.ahead <= p.Offset {
		return ""
	}
	note, last := []byte(notePrefix), int64(0)
	for _, offset := range slices.Concat([]int64{p.Offset}, p.unfinished, []int64{p.ahead}) {
		if len(note) > noteBytesMax {
			break
		}
		note, last = strconv.AppendInt(append(note, ' '), offset-last, 36), offset
	}
	return string(note)
}

// ParseProgress reverses Note. It ignores any other note, and one that belongs to another offset.
func ParseProgress(offset int64, note string) Progress {
	p, words := Progress{Offset: offset}, strings.Fields(note)
	if len(words) < 3 || words[0] != notePrefix {
		return p
	}
	var offsets []int64
	var last int64
	for _, word := range words[1:] {
		distance, err := strconv.ParseInt(word, 36, 64)
		if err != nil || last+distance < last {
			return p
		}
		last += distance
		offsets = append(offsets, last)
	}
	if offsets[0] == offset {
		p.ahead, p.unfinished = last, offsets[1:len(offsets)-1]
	}
	return p
}

func (p Progress) hasFinished(t *Transaction) bool {
	at, _ := slices.BinarySearch(p.unfinished, t.resume)
	return t.first < p.ahead && (at == len(p.unfinished) || p.unfinished[at] >= t.end)
}
