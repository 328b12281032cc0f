package migration

import (
	"bytes"
	"cmp"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
)

// Baseline has both schemas as of the cut-over, or of a part's latest merge. It is stored: only add
// fields, and keep the definitions of parts.
type Baseline struct {
	// Tables has the target's name of each Copy.ID.
	Tables map[string]string `json:"tables"`
	// Others are the target's tables without a copy, and Uncopied those of the source.
	Others   []string `json:"others,omitempty"`
	Uncopied []string `json:"uncopied,omitempty"`
	// Migrated means that Millrace may have removed or changed parts that the source still has.
	Migrated bool `json:"migrated,omitempty"`

	parts map[Key]versions
}

// versions has the digests of a part. A digest is empty if that database lacked the part.
type versions struct {
	Key
	Source string `json:"source,omitempty"`
	Target string `json:"target,omitempty"`
	Access string `json:"access,omitempty"`
}

// Copy is the sink's record of a table.
type Copy struct {
	// ID stays the same when Table changes.
	ID, Table string
	// Created means that the sink has created the table, and Altered that it has followed a change.
	Created, Altered bool
	// Dropped means that the source has dropped the table.
	Dropped bool
}

func digest(p *Part) string {
	if p == nil {
		return ""
	}
	sum := sha256.Sum256([]byte(p.definition))
	return hex.EncodeToString(sum[:8])
}

// NewBaseline records two schemas.
func NewBaseline(source, target Schema) *Baseline {
	b := &Baseline{parts: map[Key]versions{}}
	for _, s := range []Schema{source, target} {
		for key := range s.byKey {
			b.advance(key, source, target)
		}
	}
	return b
}

// Mirror returns the baseline of a target that has got its schema from the source. Outside the
// tables, only the objects that the source still has count as such. A constraint or partition that
// the source lacks must be in the record of Inherit.
func Mirror(source, target Schema, record *Baseline) *Baseline {
	b := NewBaseline(target, target)
	for _, p := range Added(record, source, target) {
		b.advance(p.Key, source, target)
	}
	for _, p := range target.byTable[""] {
		if source.byKey[p.Key] == nil && source.byKey[Key{Kind: kindType, Name: p.object}] == nil {
			delete(b.parts, p.Key)
		}
	}
	return b
}

func (b *Baseline) advance(key Key, source, target Schema) {
	b.parts[key] = versions{key, digest(source.byKey[key]), digest(target.byKey[key]), b.parts[key].Access}
	if source.byKey[key] == nil && target.byKey[key] == nil {
		delete(b.parts, key)
	}
}

// Follow gives the parts the present names of their tables.
func (b *Baseline) Follow(copies []Copy) {
	renamed, tables := map[string]string{}, map[string]string{}
	for _, c := range copies {
		if was := b.Tables[c.ID]; was != "" && was != c.Table && !c.Dropped {
			renamed[was] = c.Table
		}
		isChanged := c.Created || c.Altered || c.Dropped
		tables[c.ID], b.Migrated = c.Table, b.Migrated || isChanged
	}
	moved := map[Key]versions{}
	for key, v := range b.parts {
		v.Table = cmp.Or(renamed[v.Table], v.Table)
		if v.Key != key {
			moved[v.Key] = v
			delete(b.parts, key)
		}
	}
	maps.Copy(b.parts, moved)
	b.Tables = tables
}

type packedBaseline struct {
	*Baseline
	Parts []versions `json:"parts"`
}

// Pack returns the stored form. It is compressed, so that thousands of tables fit one statement.
func (b *Baseline) Pack() []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_ = json.NewEncoder(w).Encode(packedBaseline{b, slices.Collect(maps.Values(b.parts))}) // a buffer never fails
	_ = w.Close()
	return out.Bytes()
}

// Unpack reads the result of Pack.
func Unpack(packed []byte) (*Baseline, error) {
	stored := packedBaseline{Baseline: &Baseline{parts: map[Key]versions{}}}
	r, err := gzip.NewReader(bytes.NewReader(packed))
	if err == nil {
		err = json.NewDecoder(r).Decode(&stored)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the schemas that the cut-over has recorded: %w", err)
	}
	for _, v := range stored.Parts {
		stored.parts[v.Key] = v
	}
	return stored.Baseline, nil
}
