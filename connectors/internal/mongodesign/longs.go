package mongodesign

import (
	"fmt"
	"slices"
	"strconv"

	"go.mongodb.org/mongo-driver/v2/bson"
)

// LongsHeader is the header that marks a document's small 64-bit integers, which relaxed JSON does not
// tell from 32-bit ones. It has hashes of their paths, so that it shows no name that a step removes.
const LongsHeader = "mongodb.longs"

// path is the FNV-1a hash of a value's path.
type path uint32

const rootPath path = 2166136261

const pathDigits = 8

func (p path) child(key string) path {
	const prime = 16777619
	for i := range len(key) {
		p = (p ^ path(key[i])) * prime
	}
	return p * prime
}

// MarkLongs returns the value of LongsHeader, or nil if the document needs none.
func MarkLongs(doc bson.Raw) []byte { return appendLongs(nil, doc, rootPath) }

func appendLongs(marks []byte, doc bson.Raw, at path) []byte {
	elements, _ := doc.Elements() // the conversion to JSON reports damage
	for _, e := range elements {
		v := e.Value()
		if n, ok := v.Int64OK(); ok && n == int64(int32(n)) {
			marks = fmt.Appendf(marks, "%0*x", pathDigits, uint32(at.child(e.Key())))
		} else if v.Type == bson.TypeEmbeddedDocument || v.Type == bson.TypeArray {
			marks = appendLongs(marks, v.Value, at.child(e.Key()))
		}
	}
	return marks
}

// RestoreLongs widens the marked integers of a document in place.
func RestoreLongs(doc bson.D, marks []byte) {
	marked := map[path]bool{}
	for digits := range slices.Chunk(marks, pathDigits) {
		if n, err := strconv.ParseUint(string(digits), 16, 32); err == nil {
			marked[path(n)] = true
		}
	}
	widen(doc, rootPath, marked)
}

func widen(value any, at path, marked map[path]bool) any {
	switch v := value.(type) {
	case int32:
		if marked[at] {
			return int64(v)
		}
	case bson.D:
		for i, e := range v {
			v[i].Value = widen(e.Value, at.child(e.Key), marked)
		}
	case bson.A:
		for i := range v {
			v[i] = widen(v[i], at.child(strconv.Itoa(i)), marked)
		}
	}
	return value
}
