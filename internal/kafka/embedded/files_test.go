package embedded

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// A damaged end of a file never hides the complete data before it.
func FuzzDamagedEnd(f *testing.F) {
	batch := newMarker(7, 1, true).AppendTo(nil)
	entry, err := encodeEntry(producerEntry{Producer: 7})
	if err != nil {
		f.Fatal(err)
	}
	f.Add(batch[:len(batch)-1])
	f.Add(entry[:len(entry)-1])
	f.Add(make([]byte, 100))
	f.Fuzz(func(t *testing.T, end []byte) {
		data := slices.Concat(batch, end)
		if size := decodeBatches(data, func(*kmsg.RecordBatch) {}); size < len(batch) || size > len(data) {
			t.Errorf("the batches have %d bytes", size)
		}
		data = slices.Concat(entry, end)
		if entries, size := decodeEntries[producerEntry](data); entries[0].Producer != 7 || size > len(data) {
			t.Errorf("the entries are %v and have %d bytes", entries, size)
		}
	})
}
