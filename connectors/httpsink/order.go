package httpsink

import (
	"hash/maphash"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/convert"
	"github.com/millrace/millrace/internal/function/dispatch"
	"github.com/millrace/millrace/internal/kafka"
)

var keySeed = maphash.MakeSeed()

// keyReader finds the keys that order records. It belongs to the task's goroutine.
type keyReader struct {
	columns []string
	// codec is nil without columns.
	codec *change.Codec
}

func newKeyReader(columns []string) (k keyReader, err error) {
	if len(columns) > 0 {
		k.columns = columns
		k.codec, err = change.NewCodec(convert.Config{})
	}
	return k, err
}

// read returns a record's own key, and those of order.by. key and value are the record's, as JSON. A
// record whose columns are unknown keeps its place within its table.
func (k keyReader) read(r *record.Record, key, value []byte) (order dispatch.Order) {
	var m kafka.Fetched
	if r.Key != nil {
		m.Key, order.Keys = key, []dispatch.Key{dispatch.Key(maphash.Bytes(keySeed, key))}
	}
	order.Table = dispatch.Key(maphash.String(keySeed, r.Topic))
	if slices.ContainsFunc(r.Headers, func(h record.Header) bool { return h.Key == "millrace.truncation" }) {
		order.FencesTable = true
		return order
	}
	if k.codec == nil || r.Value == nil {
		return order
	}
	defer k.codec.Recycle()
	m.Topic, m.Value = r.Topic, value
	decoded, err := k.codec.Decode(new(m))
	texts, known := decoded.OrderKeys(k.columns)
	order.FencesTable = err != nil || !known || len(texts) == 0
	for _, text := range texts {
		order.Keys = append(order.Keys, dispatch.Key(maphash.Comparable(keySeed, [2]string{r.Topic, text})))
	}
	return order
}

// orderOf returns the earlier items that an item must follow. With one request in flight, these are
// all. Items without a key keep the order of their partition.
func (t *task) orderOf(it *item) dispatch.Order {
	order := it.order
	switch {
	case t.inFlight == 1:
		return dispatch.Order{Fence: true}
	case len(order.Keys) == 0 && !order.FencesTable:
		order.Keys = []dispatch.Key{dispatch.Key(maphash.Comparable(keySeed, it.tp))}
	}
	return order
}

// keySet has the orders of some items. The zero value is empty.
type keySet struct {
	keys  map[dispatch.Key]bool
	fence bool
	// tables has an entry for each item's table, which is true if an item fences it.
	tables map[dispatch.Key]bool
}

func (s *keySet) add(order dispatch.Order) {
	if s.keys == nil {
		s.keys, s.tables = map[dispatch.Key]bool{}, map[dispatch.Key]bool{}
	}
	s.fence = s.fence || order.Fence
	s.tables[order.Table] = s.tables[order.Table] || order.FencesTable
	for _, key := range order.Keys {
		s.keys[key] = true
	}
}

// blocks reports whether a later item must follow one of the set.
func (s *keySet) blocks(order dispatch.Order) bool {
	if s.keys == nil {
		return false
	}
	if isFenced, hasTable := s.tables[order.Table]; isFenced || hasTable && order.FencesTable {
		return true
	}
	return s.fence || order.Fence || slices.ContainsFunc(order.Keys, func(key dispatch.Key) bool { return s.keys[key] })
}
