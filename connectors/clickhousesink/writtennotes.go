package clickhousesink

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// noted are the rows that a failed flush has left in tables which keep every row, as the next task must know them. The
// server has no transaction over tables: when it refuses one, others have their rows of the batch already, and all of
// them come again. Each topic partition has a note of its own, which moves with it to another task.
type noted map[connectors.TopicPartition]*leftover

// leftover is a note's value.
type leftover struct {
	Epoch uint64 `json:"epoch"`
	// From is where the failed batch began.
	From   int64             `json:"from"`
	Tables map[string][]span `json:"tables"`
	// voided: the partition's offset was altered since.
	voided bool
}

// span stands for the rows of a table that come from a range of offsets, both ends included. Nth is their place in
// their messages.
type span struct {
	Nth  int32 `json:"nth,omitempty"`
	From int64 `json:"from"`
	To   int64 `json:"to"`
}

// noteWritten and a partition name the note.
const noteWritten = "written/"

func noteName(tp connectors.TopicPartition) string {
	return noteWritten + tp.Topic + "-" + strconv.Itoa(int(tp.Partition))
}

// loadNoted reads what earlier tasks have noted.
func loadNoted(ctx context.Context, tc connectors.TaskContext) (noted, error) {
	if tc.Notes == nil {
		return nil, nil
	}
	notes, err := tc.Notes.Load(ctx)
	if err != nil {
		return nil, err
	}
	out := noted{}
	for name, value := range notes {
		name, ok := strings.CutPrefix(name, noteWritten)
		dash := strings.LastIndexByte(name, '-')
		if !ok || dash < 0 {
			continue
		}
		partition, err := strconv.ParseInt(name[dash+1:], 10, 32)
		l := &leftover{}
		if err == nil {
			err = json.Unmarshal(value, l)
		}
		if err != nil {
			return nil, fmt.Errorf("cannot read the note %s%s: %w", noteWritten, name, err)
		}
		tp := connectors.TopicPartition{Topic: name[:dash], Partition: int32(partition)}
		l.voided = tc.VoidBelow != nil && l.Epoch < tc.VoidBelow(tp)
		out[tp] = l
	}
	return out, nil
}

// has reports whether a row is in the table already. Where the user has gone back to records from before the batch, all
// are to be written again. One who has skipped the refused record has not.
func (n noted) has(table string, r *row) bool {
	if len(n) == 0 {
		return false
	}
	l := n[r.from.tp]
	if l == nil || l.voided && r.from.first < l.From {
		return false
	}
	return slices.ContainsFunc(l.Tables[table], func(s span) bool {
		return s.Nth == r.nth && s.From <= r.offset && r.offset <= s.To
	})
}

// note saves which rows of the failed flush are in their tables.
func (bw *batchWriter) note(ctx context.Context) error {
	begins, changed := map[connectors.TopicPartition]int64{}, map[connectors.TopicPartition]bool{}
	for _, table := range bw.batch.order {
		for _, r := range bw.batch.pending[table].rows {
			if r.from == nil {
				continue
			}
			if at, ok := begins[r.from.tp]; !ok || r.offset < at {
				begins[r.from.tp] = r.offset
			}
		}
	}
	for _, table := range bw.batch.order {
		type stream struct {
			tp  connectors.TopicPartition
			nth int32
		}
		open := map[stream]*span{}
		end := func(at stream) {
			if s := open[at]; s != nil {
				l := bw.noted[at.tp]
				if l == nil {
					l = &leftover{Tables: map[string][]span{}}
					bw.noted[at.tp] = l
				}
				l.Epoch, l.From, l.voided, changed[at.tp] = bw.tc.Epoch, begins[at.tp], false, true
				l.Tables[table] = append(l.Tables[table], *s)
				delete(open, at)
			}
		}
		rows := bw.batch.pending[table].rows
		for i := range rows {
			r := &rows[i]
			if r.from == nil { // it was in the table before
				continue
			}
			at := stream{r.from.tp, r.nth}
			switch s := open[at]; {
			case !bw.written.has(table, r):
				end(at)
			case s == nil:
				open[at] = &span{r.nth, r.offset, r.offset}
			default:
				s.To = r.offset
			}
		}
		for at := range open {
			end(at)
		}
	}
	var notes []connectors.Note
	for tp := range changed {
		b, err := json.Marshal(bw.noted[tp])
		if err != nil {
			return err
		}
		notes = append(notes, connectors.Note{Name: noteName(tp), Value: b})
	}
	if len(notes) == 0 {
		return nil
	}
	return bw.tc.Notes.Save(ctx, notes...)
}

// forget removes the notes of partitions whose rows were flushed beyond them.
func (bw *batchWriter) forget(ctx context.Context) error {
	var notes []connectors.Note
	for tp, l := range bw.noted {
		last := int64(-1)
		for _, spans := range l.Tables {
			for _, s := range spans {
				last = max(last, s.To)
			}
		}
		if slices.ContainsFunc(bw.batch.order, func(table string) bool {
			return slices.ContainsFunc(bw.batch.pending[table].rows, func(r row) bool {
				return r.from != nil && r.from.tp == tp && r.offset > last
			})
		}) {
			delete(bw.noted, tp)
			notes = append(notes, connectors.Note{Name: noteName(tp)})
		}
	}
	if len(notes) == 0 {
		return nil
	}
	return bw.tc.Notes.Save(ctx, notes...)
}
