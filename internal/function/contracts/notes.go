package contracts

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// The contracts are notes beside the source offsets. They belong to the pipeline, because a reload
// replaces its connectors. Task 0 of each connector writes the contracts, and the leader writes the
// acceptances, so no note has two writers.

const contractPrefix, acceptancePrefix = "contract/", "accepted/"

// Owner returns the name under which a pipeline's notes are stored. No connector can have it.
func Owner(pipeline string) string { return pipeline + "/contracts" }

// acceptance has the issues of a contract that users have accepted.
type acceptance struct {
	Key
	Issues []Issue `json:"issues"`
}

func noteOf(prefix string, key Key, content any) connectors.Note {
	value, _ := json.Marshal(content) // it has only text, numbers and flags
	sum := sha256.Sum256(fmt.Appendf(nil, "%q", key))
	return connectors.Note{Name: fmt.Sprintf("%s%.12x", prefix, sum), Value: value}
}

func decodeAll[T any](notes map[string]json.RawMessage, prefix string) (all []*T, _ error) {
	for _, name := range slices.Sorted(maps.Keys(notes)) {
		if !strings.HasPrefix(name, prefix) {
			continue
		}
		value := new(T)
		if err := json.Unmarshal(notes[name], value); err != nil {
			return nil, fmt.Errorf("cannot read the note %s about the contracts of steps: %w", name, err)
		}
		all = append(all, value)
	}
	return all, nil
}

// Restore adds the stored contracts that the book lacks, and all acceptances.
func (b *Book) Restore(notes map[string]json.RawMessage) error {
	stored, err := decodeAll[Contract](notes, contractPrefix)
	if err != nil {
		return err
	}
	for _, c := range stored {
		if _, isChanged := b.unsaved[c.Key]; c.Host == b.host && b.contracts[c.Key] == nil && !isChanged {
			b.add(c)
		}
	}
	acceptances, err := decodeAll[acceptance](notes, acceptancePrefix)
	clear(b.accepted)
	for _, a := range acceptances {
		b.accepted[a.Table] = append(b.accepted[a.Table], a)
	}
	return err
}

// HasNews reports whether the book has an unsaved change that later checks depend on. Changes of
// Contract.Latest, and of the type of a column that the step does not read, do not count. Shards
// with different shapes cause those changes all the time.
func (b *Book) HasNews() bool { return b.hasNews }

// Save passes the changed contracts to store, if there are any. No result may be written before it
// has succeeded.
func (b *Book) Save(store func([]connectors.Note) error) error {
	if len(b.unsaved) == 0 {
		return nil
	}
	var notes []connectors.Note
	for key, c := range b.unsaved {
		note := noteOf(contractPrefix, key, c)
		if c == nil {
			note.Value = nil
		}
		notes = append(notes, note)
	}
	if err := store(notes); err != nil {
		return err
	}
	clear(b.unsaved)
	b.hasNews = false
	return nil
}

// Holds are the contracts that hold a table.
type Holds struct {
	waiting  []*Contract
	accepted map[string][]*acceptance
}

// ReadHolds finds them in a pipeline's notes. isHost selects the connectors.
func ReadHolds(notes map[string]json.RawMessage, isHost func(string) bool) (*Holds, error) {
	stored, err := decodeAll[Contract](notes, contractPrefix)
	if err != nil {
		return nil, err
	}
	isIdle := func(c *Contract) bool { return c.Retired || len(c.Pending) == 0 || !isHost(c.Host) }
	book := NewBook("")
	return &Holds{waiting: slices.DeleteFunc(stored, isIdle), accepted: book.accepted}, book.Restore(notes)
}

// Tables returns the names of the held tables.
func (h *Holds) Tables() (tables []string) {
	for _, c := range h.waiting {
		tables = append(tables, c.Table)
	}
	return tables
}

// Accept returns the notes that accept a table's issues, and these issues. It leaves out the final ones.
func (h *Holds) Accept(table string) (notes []connectors.Note, issues []Issue) {
	for _, c := range h.waiting {
		all, before := acceptance{Key: c.Key}, len(issues)
		for _, earlier := range h.accepted[c.Table] {
			if earlier.Key == c.Key {
				all.Issues = slices.Clone(earlier.Issues)
			}
		}
		for _, i := range c.Pending {
			if c.Table != table || i.Final {
				continue
			}
			if issues = append(issues, i); !slices.Contains(all.Issues, i) {
				all.Issues = append(all.Issues, i)
			}
		}
		if len(issues) > before {
			notes = append(notes, noteOf(acceptancePrefix, c.Key, all))
		}
	}
	return notes, issues
}

// HostOf returns the Key.Host of a pipeline's connector, whose name is PIPELINE.LABEL.ID.
func HostOf(connector string) string {
	_, rest, _ := strings.Cut(connector, ".")
	return rest[:max(0, strings.LastIndexByte(rest, '.'))]
}
