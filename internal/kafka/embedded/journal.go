package embedded

import (
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync/atomic"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// journalFile holds the transaction that the broker is committing, or nothing.
const journalFile = "commit.log"

// transaction has the data that recovery needs to finish a commit.
type transaction struct {
	Producer int64        `json:"producer"`
	Epoch    int16        `json:"epoch"`
	Offsets  []groupEntry `json:"offsets,omitempty"`
}

// journal makes commits atomic. kfake writes a commit's markers and offsets one by one, so the journal stores the
// decision first. kfake handles one request at a time: the commit is complete when the next request arrives.
type journal struct {
	file      *os.File
	closing   atomic.Bool
	compactor *compactor

	// Only the hook uses these fields.
	open    map[int64]transaction // by producer
	written bool
}

func openJournal(dir string) (*journal, error) {
	file, err := os.OpenFile(filepath.Join(dir, journalFile), os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	j := &journal{file: file, open: map[int64]transaction{}}
	if err := j.clear(); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return j, nil
}

// attach installs the hook that runs before each request. An error of the hook closes the client's connection.
func (j *journal) attach(c *kfake.Cluster, log *slog.Logger) {
	// kfake keeps the last request of each connection, also of closed ones, until the hook is replaced.
	remaining := 1000
	c.Control(func(request kmsg.Request) (kmsg.Response, error, bool) {
		if remaining--; remaining > 0 {
			c.KeepControl()
		} else {
			c.DropControl()
			j.attach(c, log)
		}
		err := j.compactor.compactIfDue()
		if err == nil {
			err = j.observe(request)
		}
		if j.closing.Load() { // kfake may have saved its final state while the hook ran.
			err = net.ErrClosed
		} else if err != nil && log != nil {
			log.Error("the embedded broker cannot write its data directory", "err", err)
		}
		return nil, err, err != nil
	})
}

func (j *journal) observe(request kmsg.Request) error {
	if j.written {
		if err := j.clear(); err != nil {
			return err
		}
	}
	switch r := request.(type) {
	case *kmsg.TxnOffsetCommitRequest:
		tx, current := j.transaction(r.ProducerID, r.ProducerEpoch)
		if !current {
			return nil
		}
		for _, topic := range r.Topics {
			for _, p := range topic.Partitions {
				tx.Offsets = append(tx.Offsets, groupEntry{
					Type: "commit", Group: r.Group, Topic: topic.Topic, Partition: p.Partition,
					Offset: p.Offset, LeaderEpoch: p.LeaderEpoch, Metadata: p.Metadata,
				})
			}
		}
		j.open[tx.Producer] = tx
	case *kmsg.EndTxnRequest:
		tx, current := j.transaction(r.ProducerID, r.ProducerEpoch)
		if !current {
			return nil
		}
		if r.Commit {
			if err := j.write(tx); err != nil {
				return err
			}
		}
		delete(j.open, tx.Producer)
	}
	return nil
}

// transaction returns a producer's open transaction. current is false if a newer epoch has fenced the producer.
func (j *journal) transaction(producer int64, epoch int16) (tx transaction, current bool) {
	if tx, ok := j.open[producer]; ok && tx.Epoch >= epoch {
		return tx, tx.Epoch == epoch
	}
	return transaction{Producer: producer, Epoch: epoch}, true
}

func (j *journal) write(tx transaction) error {
	text, err := encodeEntry(tx)
	if err != nil {
		return err
	}
	j.written = true
	_, err = j.file.WriteAt(text, 0)
	return errors.Join(err, j.file.Sync())
}

// clear sets the entry's length to zero. That is quicker to sync than a truncation.
func (j *journal) clear() error {
	_, err := j.file.WriteAt(make([]byte, 4), 0)
	err = errors.Join(err, j.file.Sync())
	j.written = err != nil
	return err
}
