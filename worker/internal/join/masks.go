package join

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/pipeline/remask"
)

// masksKey is the key of staleRows.starts in the state.
const masksKey = "m"

// staleRows applies a new mask to the stored rows that its reload has not replaced yet. Otherwise a new
// root row would get the clear values of its part. The state stays as it is, so that the reload still
// finds each row changed, and repeats its results. A nil staleRows changes nothing.
type staleRows struct {
	masks *remask.Masker
	topic string
	// starts has the oldest first.
	starts []maskStart
}

// maskStart is the offset from which the join has stored rows with the masks of an edit.
type maskStart struct {
	Edit   uint64
	Offset int64
}

// openStaleRows prepares the inputs if an edit concerns the join.
func (j *joiner) openStaleRows() error {
	settings := j.deps.Settings
	if settings.Masks == nil || len(settings.Topics) != 1 {
		return nil
	}
	j.stale = &staleRows{masks: settings.Masks, topic: settings.Topics[0]}
	for _, in := range j.inputs {
		in.stale = j.stale
	}
	if stored := j.tx.Get(masksKey); stored != nil {
		if err := json.Unmarshal(stored, &j.stale.starts); err != nil {
			return fmt.Errorf("cannot read the state: %w", err)
		}
	}
	return nil
}

// noteInput must get the offset of each message before the join does.
func (s *staleRows) noteInput(tx Transaction, offset int64) {
	if s == nil {
		return
	}
	if edit := s.masks.LastEdit(s.topic); len(s.starts) == 0 || s.starts[len(s.starts)-1].Edit < edit {
		s.starts = append(s.starts, maskStart{Edit: edit, Offset: offset})
		stored, _ := json.Marshal(s.starts) // it has only numbers
		tx.Put(masksKey, stored)
	}
}

// readRow is decodeRow with the present masks. isStale means that they have changed the row.
func (in *input) readRow(stored []byte) (row change.Row, isStale bool, err error) {
	row, err = decodeRow(stored)
	if in.stale == nil || row == nil {
		return row, false, err
	}
	var edit uint64
	_, offset := placeOf(stored)
	for _, start := range in.stale.starts {
		if start.Offset <= offset {
			edit = start.Edit
		}
	}
	if edit == in.stale.masks.LastEdit(in.stale.topic) {
		return row, false, nil
	}
	// The indexes have the stored values.
	indexed := slices.Concat(in.matched, in.key)
	if masked := in.stale.masks.Row(in.stale.topic, edit, in.shape.Label.Table, row, indexed); masked != nil {
		return masked, true, nil
	}
	return row, false, nil
}
