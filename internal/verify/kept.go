package verify

import "hash/maphash"

// keptRows counts the rows that differ on purpose.
type keptRows struct{ missing, extra, changed int64 }

func (k *keptRows) add(other keptRows) {
	k.missing += other.missing
	k.extra += other.extra
	k.changed += other.changed
}

// keep counts a row that differs on purpose, and reports whether it does. Either row may be nil.
func (c *Comparison) keep(source, copied *row) bool {
	keyless := c.sides[0].keys == 0
	missing := copied == nil || keyless && source.count() > copied.count()
	extra := source == nil || keyless && source.count() < copied.count()
	switch {
	case source.state() == copied.state():
		return false
	case missing && (c.o.KeepMissing || source.expired):
		c.kept.missing += int64(source.count() - copied.count())
	case extra && c.o.KeepExtra:
		c.kept.extra += int64(copied.count() - source.count())
	case !missing && !extra && c.o.KeepChanged:
		c.kept.changed++
	default:
		return false
	}
	return true
}

// CopyRows returns the number of the copy's rows against which its differences are judged. These are
// all its rows if the report is complete, and otherwise those of the part that has the differences.
func (r *Report) CopyRows() int64 {
	rows := r.Rows - r.Missing - r.KeptMissing + r.Extra + r.KeptExtra
	return max(rows-r.rowsBefore-r.rowsOpen-r.Pending, r.Extra+r.Changed)
}

// bloomFilter remembers texts in 16 MiB. With ten million texts, about one answer in 200 is a false
// yes. A nil filter answers yes to everything.
type bloomFilter []uint64

const bloomWords = 1 << 21

var bloomSeed = maphash.MakeSeed()

func bloomFilterIf(needed bool) bloomFilter {
	if !needed {
		return nil
	}
	return make(bloomFilter, bloomWords)
}

func bloomBits(text string) (word, bits uint64) {
	hash := maphash.String(bloomSeed, text)
	for range 6 {
		bits |= 1 << (hash % 64)
		hash /= 64
	}
	return hash % bloomWords, bits
}

func (f bloomFilter) add(text string) {
	if f != nil {
		word, bits := bloomBits(text)
		f[word] |= bits
	}
}

func (f bloomFilter) mayHave(text string) bool {
	if f == nil {
		return true
	}
	word, bits := bloomBits(text)
	return f[word]&bits == bits
}
