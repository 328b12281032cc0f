package embedded

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kfake"
)

const (
	partitionsDir = "partitions"
	// backupDir has hard links to the files of the partitions that are being compacted. It appears and disappears by a
	// rename, from and to scratchDir.
	backupDir  = "compacting"
	scratchDir = "compacting.tmp"
	// compactRetry is the wait for open transactions to end.
	compactRetry = 100 * time.Millisecond
)

// compactor replaces kfake's own timer, whose compaction can lose records in two ways. It deletes a partition's files
// before it writes the new ones. It also lets a record of an open transaction replace a committed one.
type compactor struct {
	cluster  *kfake.Cluster
	dir      string
	interval time.Duration

	mu      sync.Mutex // held during a compaction
	next    time.Time
	stopped bool
	// backedUp is true while the backup may exist. A restart would then undo all later writes.
	backedUp bool
}

// compactIfDue must run in the request hook, so that no request changes the files meanwhile. After an error, the
// request must fail.
func (c *compactor) compactIfDue() (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.stopped && !time.Now().Before(c.next) {
		c.next = time.Now().Add(c.interval)
		err = c.compact()
	}
	if c.backedUp {
		dropErr := dropBackup(c.dir)
		c.backedUp, err = dropErr != nil, errors.Join(err, dropErr)
	}
	return err
}

func (c *compactor) compact() error {
	names, open, err := c.compactedPartitions()
	if err != nil {
		return err
	}
	if open {
		c.next = time.Now().Add(min(c.interval, compactRetry))
		return nil
	}
	c.backedUp = true
	if err := c.backUp(names); err != nil {
		return err
	}
	c.cluster.Compact()
	for _, name := range names {
		err = errors.Join(err, syncDir(filepath.Join(c.dir, partitionsDir, name)))
	}
	return err
}

// stop waits for a running compaction, and prevents further ones.
func (c *compactor) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stopped = true
}

// compactedPartitions returns the directories of all compacted topics, and whether one has an open transaction.
func (c *compactor) compactedPartitions() (names []string, open bool, err error) {
	entries, err := readDirIfExists(filepath.Join(c.dir, partitionsDir))
	for _, e := range entries {
		topic := e.Name()[:max(0, strings.LastIndexByte(e.Name(), '-'))]
		info := c.cluster.TopicInfo(topic)
		if info == nil {
			continue
		}
		if policy := info.Configs["cleanup.policy"]; policy == nil || !strings.Contains(*policy, "compact") {
			continue
		}
		for _, p := range c.cluster.PartitionInfos(topic) {
			if p.LastStableOffset < p.HighWatermark {
				return nil, true, err
			}
		}
		names = append(names, e.Name())
	}
	return names, false, err
}

func (c *compactor) backUp(names []string) error {
	scratch := filepath.Join(c.dir, scratchDir)
	if err := errors.Join(os.RemoveAll(scratch), os.Mkdir(scratch, 0o755)); err != nil {
		return err
	}
	for _, name := range names {
		if err := linkFiles(filepath.Join(c.dir, partitionsDir, name), filepath.Join(scratch, name)); err != nil {
			return err
		}
	}
	if err := os.Rename(scratch, filepath.Join(c.dir, backupDir)); err != nil {
		return err
	}
	return syncDir(c.dir)
}

// undoCompaction restores the partitions of an interrupted compaction. It can be interrupted and repeated.
func undoCompaction(dir string) error {
	entries, err := readDirIfExists(filepath.Join(dir, backupDir))
	if err != nil {
		return err
	}
	for _, e := range entries {
		partition := filepath.Join(dir, partitionsDir, e.Name())
		if err := os.RemoveAll(partition); err != nil {
			return err
		}
		if err := linkFiles(filepath.Join(dir, backupDir, e.Name()), partition); err != nil {
			return err
		}
	}
	return dropBackup(dir)
}

func dropBackup(dir string) error {
	scratch := filepath.Join(dir, scratchDir)
	if err := os.RemoveAll(scratch); err != nil {
		return err
	}
	err := os.Rename(filepath.Join(dir, backupDir), scratch)
	if errors.Is(err, fs.ErrNotExist) {
		err = nil
	}
	return errors.Join(err, syncDir(dir), os.RemoveAll(scratch))
}

// linkFiles creates the directory to, with a hard link to each file of the directory from.
func linkFiles(from, to string) error {
	entries, err := os.ReadDir(from)
	if err = errors.Join(err, os.Mkdir(to, 0o755)); err != nil {
		return err
	}
	for _, e := range entries {
		if err := os.Link(filepath.Join(from, e.Name()), filepath.Join(to, e.Name())); err != nil {
			return err
		}
	}
	return errors.Join(syncDir(to), syncDir(filepath.Dir(to)))
}

func readDirIfExists(dir string) ([]fs.DirEntry, error) {
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return entries, err
}

func syncDir(dir string) error {
	file, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(file.Sync(), file.Close())
}
