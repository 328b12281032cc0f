package embedded

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// recovery ends the transactions that were open at a crash. kfake would abort them without writing a marker. Readers
// would then skip the producer's later records too, and the next crash would turn the aborted ones into committed ones.
type recovery struct {
	producerLog string
	epochs      map[int64]int16 // by producer
	committing  *transaction
}

// recoverFiles prepares a data directory for kfake. It can be interrupted and repeated.
func recoverFiles(dir string) error {
	if err := undoCompaction(dir); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(dir, "session_state.json")); err == nil {
		return nil // After a clean stop, kfake continues the open transactions.
	}
	r := recovery{producerLog: filepath.Join(dir, "pids.log"), epochs: map[int64]int16{}}
	producers, err := repairLog[producerEntry](r.producerLog)
	if err != nil {
		return err
	}
	for _, p := range producers {
		r.epochs[p.Producer] = p.Epoch
	}
	if err := r.replayJournal(dir); err != nil {
		return err
	}
	partitions, err := readDirIfExists(filepath.Join(dir, partitionsDir))
	if err != nil {
		return err
	}
	for _, p := range partitions {
		if err := r.endTransactions(filepath.Join(dir, partitionsDir, p.Name())); err != nil {
			return err
		}
	}
	return nil
}

// replayJournal stores the offsets of an interrupted commit.
func (r *recovery) replayJournal(dir string) error {
	groupLog := filepath.Join(dir, "groups.log")
	if _, err := repairLog[struct{}](groupLog); err != nil {
		return err
	}
	commits, err := repairLog[transaction](filepath.Join(dir, journalFile))
	if err != nil || len(commits) == 0 {
		return err
	}
	tx := commits[0]
	if epoch, known := r.epochs[tx.Producer]; !known || epoch != tx.Epoch {
		return nil // The producer was fenced.
	}
	r.committing = &tx
	for _, offset := range tx.Offsets {
		offset.Time = time.Now().UnixMilli()
		if err := appendEntry(groupLog, offset); err != nil {
			return err
		}
	}
	return appendEntry(r.producerLog, producerEntry{Type: "endtx", Producer: tx.Producer, Epoch: tx.Epoch, Commit: true})
}

// endTransactions appends a marker for each open transaction of a partition.
func (r *recovery) endTransactions(dir string) error {
	p, err := repairPartition(dir)
	if err != nil {
		return err
	}
	for producer, epoch := range p.open {
		commit := r.committing != nil && r.committing.Producer == producer && r.committing.Epoch == epoch
		// A producer on another node has survived. Fence it, or it would commit the rest of its transaction.
		if !commit && r.epochs[producer] == epoch {
			r.epochs[producer]++
			err = appendEntry(r.producerLog, producerEntry{Type: "timeout", Producer: producer, Epoch: epoch + 1})
		}
		if err == nil {
			err = p.append(newMarker(producer, epoch, commit))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// partition describes the end of a partition's log.
type partition struct {
	segment     string // path without the extension
	nextOffset  int64
	leaderEpoch int32
	open        map[int64]int16 // epochs of the open transactions, by producer
}

func repairPartition(dir string) (*partition, error) {
	names, err := fs.Glob(os.DirFS(dir), "*.dat")
	if err != nil {
		return nil, err
	}
	// A segment's name is its first offset.
	slices.SortFunc(names, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
	p := &partition{open: map[int64]int16{}}
	for _, name := range names {
		p.segment = filepath.Join(dir, strings.TrimSuffix(name, ".dat"))
		if err := p.repairSegment(); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// repairSegment cuts off a partly written batch, and rebuilds the index unless it has one entry for each batch.
func (p *partition) repairSegment() error {
	data, err := os.ReadFile(p.segment + ".dat")
	if err != nil {
		return err
	}
	var index []byte
	size := decodeBatches(data, func(b *kmsg.RecordBatch) {
		index = appendIndexEntry(index, b)
		p.nextOffset, p.leaderEpoch = b.FirstOffset+int64(b.LastOffsetDelta)+1, b.PartitionLeaderEpoch
		if b.Attributes&control != 0 {
			delete(p.open, b.ProducerID)
		} else if b.Attributes&transactional != 0 {
			p.open[b.ProducerID] = b.ProducerEpoch
		}
	})
	if size < len(data) {
		if err := os.Truncate(p.segment+".dat", int64(size)); err != nil {
			return err
		}
	}
	if info, err := os.Stat(p.segment + ".idx"); err == nil && info.Size() == int64(len(index)) {
		return nil
	}
	return os.WriteFile(p.segment+".idx", index, 0o600)
}

func (p *partition) append(marker *kmsg.RecordBatch) error {
	marker.FirstOffset, marker.PartitionLeaderEpoch = p.nextOffset, p.leaderEpoch
	p.nextOffset++
	if err := appendFile(p.segment+".dat", marker.AppendTo(nil)); err != nil {
		return err
	}
	return appendFile(p.segment+".idx", appendIndexEntry(nil, marker))
}
