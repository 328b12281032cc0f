package worker

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/host/cgroup"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

const (
	// suspectGap is how long a suspected task runs before the next suspect starts. If the process dies meanwhile, that
	// task is most likely the cause.
	suspectGap = 30 * time.Second
	// journalEvery is how often memory is looked at, and how late the journal may note the end of a task. The kernel keeps
	// what was written when it kills the process.
	journalEvery = 100 * time.Millisecond
	// pressedAt is the share of its memory, in percent, from which on a process that ends without a word was killed for
	// want of it.
	pressedAt = 90
)

// journal is a file with what runs here. The next process on this machine reads from it which tasks this one died
// with. Its methods may be called from any goroutine.
type journal struct {
	path   string // empty: there is none
	memory *cgroup.Memory
	log    *slog.Logger
	turn   chan struct{} // taken by the suspect that is on probation

	file sync.Mutex // held while the file is written; taken before mu

	mu    sync.Mutex // guards: the rest
	units map[unitKey]struct{}
	now   journalFile
	dirty bool
}

type journalFile struct {
	Boot string `json:"boot"`
	// Kills is how many processes the kernel had killed in the control group, and Pressed that its memory was nearly full.
	Kills   int64         `json:"kills"`
	Pressed bool          `json:"pressed"`
	Units   []journalUnit `json:"units"`
	// Suspect is the suspected task that is on probation.
	Suspect *journalUnit `json:"suspect,omitempty"`
}

type journalUnit struct {
	Connector string `json:"connector"`
	Task      int32  `json:"task"`
}

func (u journalUnit) message() *clusterv1.Unit {
	return &clusterv1.Unit{Connector: u.Connector, Task: u.Task}
}

func newJournal(path, boot string, log *slog.Logger) *journal {
	j := &journal{
		path:  path,
		log:   log,
		turn:  make(chan struct{}, 1),
		units: map[unitKey]struct{}{},
		now:   journalFile{Boot: boot},
	}
	if path != "" {
		j.memory = cgroup.Own()
	}
	if j.memory != nil {
		j.now.Kills = j.memory.Kills()
	}
	return j
}

// death is how the process before this one ended, by the journal that it left; nil: it was told to end, or killed for
// a reason that is not its own. crash is what it said when it crashed.
func (j *journal) death(crash string) *clusterv1.Death {
	b, err := os.ReadFile(j.path)
	var last journalFile
	if j.path == "" || err != nil || json.Unmarshal(b, &last) != nil {
		return nil
	}
	d := &clusterv1.Death{BootId: last.Boot, Reason: crash}
	if crash == "" {
		if !last.Pressed && j.now.Kills <= last.Kills {
			return nil
		}
		d.Reason = "the kernel killed the process because the memory was exhausted"
	}
	for _, u := range last.Units {
		d.Units = append(d.Units, u.message())
	}
	if last.Suspect != nil {
		d.Alone = last.Suspect.message()
	}
	return d
}

// begin notes that a task runs. The file has it when begin returns: some tasks end the process within milliseconds.
func (j *journal) begin(k unitKey) {
	j.change(func() { j.units[k] = struct{}{} })
	j.write()
}

// end notes that it does not run any more.
func (j *journal) end(k unitKey) { j.change(func() { delete(j.units, k) }) }

func (j *journal) change(f func()) {
	j.mu.Lock()
	defer j.mu.Unlock()
	f()
	j.dirty = true
}

// probation waits until no other task is on probation. Then it notes that task k is to blame for a crash. The probation
// ends when ctx ends, or suspectGap after started is closed. Only in the second case it calls passed.
//
// The task's start does not count, because it can take any time. A source may even wait for the open transaction of the
// next suspect, and so crash just when that one starts.
func (j *journal) probation(ctx context.Context, k unitKey, started <-chan struct{}, passed func()) error {
	select {
	case j.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	j.change(func() { j.now.Suspect = &journalUnit{k.connector, k.task} })
	j.write()
	go func() {
		defer func() {
			j.change(func() { j.now.Suspect = nil })
			<-j.turn
		}()
		select {
		case <-started:
		case <-ctx.Done():
			return
		}
		select {
		case <-time.After(suspectGap):
			passed()
		case <-ctx.Done():
		}
	}()
	return nil
}

// run keeps the file true until ctx ends, and removes it then.
func (j *journal) run(ctx context.Context) {
	if j.path == "" {
		return
	}
	j.change(func() {})
	for tick := time.NewTicker(journalEvery); ; {
		j.write()
		select {
		case <-ctx.Done():
			tick.Stop()
			if err := os.Remove(j.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
				j.log.Warn("cannot remove the journal of this node's tasks", "err", err)
			}
			return
		case <-tick.C:
		}
		if j.memory != nil {
			if pressed := j.memory.Used() >= j.memory.Limit()/100*pressedAt; pressed != j.pressed() {
				j.change(func() { j.now.Pressed = pressed })
			}
		}
	}
}

func (j *journal) pressed() bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.now.Pressed
}

// write writes the file if there is news. Tasks that begin while another one's write is under way share the next write.
// An error only costs the blame for a death, so it stops nothing.
func (j *journal) write() {
	j.file.Lock()
	defer j.file.Unlock()
	b, err := j.news()
	if b == nil && err == nil {
		return
	}
	if err == nil {
		if err = os.WriteFile(j.path+".new", b, 0o600); err == nil {
			err = os.Rename(j.path+".new", j.path)
		}
	}
	if err != nil {
		j.log.Debug("cannot write the journal of this node's tasks", "file", filepath.Base(j.path), "err", err)
	}
}

// news returns the file's new content; nil if the file has it already.
func (j *journal) news() ([]byte, error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.dirty || j.path == "" {
		return nil, nil
	}
	j.dirty = false
	j.now.Units = j.now.Units[:0]
	for _, k := range slices.SortedFunc(maps.Keys(j.units), unitKey.compare) {
		j.now.Units = append(j.now.Units, journalUnit{k.connector, k.task})
	}
	return json.Marshal(j.now)
}
