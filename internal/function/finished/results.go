package finished

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"slices"
)

const (
	// bytesMax bounds the memory of the recent results, and that of the earlier ones (I8).
	bytesMax = 32 << 20
	// entryBytes is about the memory of an entry without its result.
	entryBytes = 64
)

// Input is the hash of everything on which a result depends.
type Input [sha256.Size]byte

// name identifies a sealed result without telling its Input.
type name [16]byte

func (in Input) name() name {
	sum := sha256.Sum256(in[:])
	return name(sum[:len(name{})])
}

func (in Input) cipher() cipher.AEAD {
	block, _ := aes.NewCipher(in[:]) // both fail only for other sizes
	aead, _ := cipher.NewGCMWithRandomNonce(block)
	return aead
}

type recentResult struct {
	source string
	input  Input
	result []byte
}

// entry is a saved result. source is the topic of the call's input, and value is the result's name,
// followed by the sealed result.
type entry struct {
	source string
	value  []byte
}

// Results has the recent results of a task, and the saved results of earlier tasks. The zero value
// is empty. It is not safe for concurrent use.
type Results struct {
	// recent has the oldest first.
	recent       []recentResult
	recentBytes  int
	earlier      map[name]entry
	earlierBytes int
}

// Add notes the result of a call, whose input comes from the topic source. If the memory is full, it
// forgets the oldest results.
func (r *Results) Add(source string, in Input, result []byte) {
	r.recent = append(r.recent, recentResult{source, in, result})
	r.recentBytes += entryBytes + len(result)
	for r.recentBytes > bytesMax {
		r.recentBytes -= entryBytes + len(r.recent[0].result)
		r.recent[0] = recentResult{}
		r.recent = r.recent[1:]
	}
}

// ForgetRecent drops the results of Add, after the task has stored them with its progress.
func (r *Results) ForgetRecent() { r.recent, r.recentBytes = nil, 0 }

// ForgetEarlier drops the results of earlier tasks.
func (r *Results) ForgetEarlier() { r.earlier, r.earlierBytes = nil, 0 }

// HasEarlier reports whether results of earlier tasks are left.
func (r *Results) HasEarlier() bool { return len(r.earlier) > 0 }

// Has reports whether an earlier task has left a result for an input.
func (r *Results) Has(in Input) bool { return r.earlier[in.name()].value != nil }

// Take removes and returns the result that an earlier task has left for an input, or returns nil.
func (r *Results) Take(in Input) []byte {
	id := in.name()
	saved, ok := r.earlier[id]
	if !ok {
		return nil
	}
	delete(r.earlier, id)
	result, _ := in.cipher().Open(nil, nil, saved.value[len(id):], nil) // a damaged entry costs a call
	return result
}

// sealAll returns all results as entries. A later entry replaces an earlier one with its name.
func (r *Results) sealAll() (entries []entry) {
	room := bytesMax - r.recentBytes
	for _, e := range r.earlier {
		room -= entryBytes + len(e.value)
		if room < 0 {
			break
		}
		entries = append(entries, e)
	}
	for _, x := range r.recent {
		id := x.input.name()
		entries = append(entries, entry{x.source, x.input.cipher().Seal(id[:], nil, x.result, nil)})
	}
	return entries
}

// restore adds an entry of sealAll. If the topic has several stops' entries, the older ones may go.
func (r *Results) restore(e entry) {
	if len(e.value) <= len(name{}) {
		return
	}
	if r.earlier == nil || r.earlierBytes > 2*bytesMax {
		r.earlier, r.earlierBytes = map[name]entry{}, 0
	}
	r.earlier[name(e.value)] = entry{e.source, slices.Clone(e.value)}
	r.earlierBytes += len(e.source) + len(e.value)
}
