package keyed

import "hash/maphash"

// filter is a Bloom filter of the keys that were ever written to the file. It saves the page fault that the search for
// a new key would cost. With 10 million keys, about 7 % of the new ones pass it.
type filter [1 << 20]uint64

var filterSeed = maphash.MakeSeed()

func (f *filter) locate(key string) (word *uint64, bits uint64) {
	h := maphash.String(filterSeed, key)
	return &f[h>>44], 1<<(h&63) | 1<<(h>>6&63) | 1<<(h>>12&63)
}

func (f *filter) add(key string) {
	word, bits := f.locate(key)
	*word |= bits
}

func (f *filter) mayHave(key string) bool {
	word, bits := f.locate(key)
	return *word&bits == bits
}
