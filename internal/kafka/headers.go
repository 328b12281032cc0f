package kafka

import "github.com/IBM/sarama"

// headerBlock is the number of headers that share an allocation.
const headerBlock = 256

// headerReader converts the headers of consecutive records. Most records repeat the keys of the
// previous ones, so it allocates each key once.
type headerReader struct {
	// records is the number of records that are left. It keeps the block of a small response small.
	records int
	free    []Header
	keys    [8]string
	oldest  int
}

func (r *headerReader) read(headers []*sarama.RecordHeader) []Header {
	n := len(headers)
	if len(r.free) < n {
		r.free = make([]Header, max(n, min(n*r.records, headerBlock)))
	}
	r.records--
	if n == 0 {
		return nil
	}
	out := r.free[:n:n]
	r.free = r.free[n:]
	for i, h := range headers {
		out[i] = Header{Key: r.intern(h.Key), Value: h.Value}
	}
	return out
}

func (r *headerReader) intern(key []byte) string {
	for _, known := range &r.keys {
		if known == string(key) {
			return known
		}
	}
	added := string(key)
	r.keys[r.oldest] = added
	r.oldest = (r.oldest + 1) % len(r.keys)
	return added
}
