// Package takeover ends the database sessions of a task's former owners.
//
// The kernel of a frozen worker keeps its connections open, and with them a replication slot,
// transactions and locks. So each session marks itself with its cluster, task and epoch, and a new
// owner ends the sessions with an older epoch. The marks are locks that block nobody. They need no
// privilege and end with their session, and each user may end its own sessions.
//
// This only saves time. Fencing does not depend on it, so no failure here fails a task.
package takeover

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/pipeline/spread"
)

// A server ends a session asynchronously. The new owner waits for a moment, because it needs the
// session's slot or locks next.
const (
	checksMax  = 20
	checkEvery = 100 * time.Millisecond
)

// Owner is one epoch of a task. The zero value marks and ends nothing.
type Owner struct {
	// task is a hash of cluster, connector and task. It has 62 bits, so the sum with an epoch fits
	// into a bigint.
	task, epoch uint64
	log         *slog.Logger
}

// OwnerOf returns the owner of a task, or the zero value outside a cluster.
func OwnerOf(tc connectors.TaskContext) Owner {
	if tc.ClusterID == "" {
		return Owner{}
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q %d", tc.ClusterID, tc.Connector, tc.Task))
	return Owner{task: binary.BigEndian.Uint64(sum[:]) >> 2, epoch: tc.Epoch, log: tc.Logger}
}

// Replaced returns an owner for each task number whose older sessions a task must end. That is its own
// number. The single task of a sink with several sources also replaces all spread tasks.
func Replaced(tc connectors.TaskContext) []Owner {
	owners := []Owner{OwnerOf(tc)}
	if tc.Tasks == 1 && tc.Config[connectors.StreamParallelKey] != "" {
		sources := strings.Count(tc.Config["topics"], ",") + 1
		for tc.Task = 1; tc.Task < min(sources, spread.TasksMax); tc.Task++ {
			owners = append(owners, OwnerOf(tc))
		}
	}
	return owners
}

// Query runs a statement outside a transaction, and returns its rows as text.
type Query func(ctx context.Context, statement string) ([][]string, error)

// endOlder calls end until it finds no session.
func (o Owner) endOlder(ctx context.Context, end func() (sessions [][]string, err error)) {
	if o.epoch == 0 {
		return
	}
	for check := range checksMax {
		sessions, err := end()
		if err != nil && ctx.Err() == nil {
			o.log.Info("cannot end database sessions of the task's previous worker; the server's timeouts apply", "err", err)
		}
		if err != nil || len(sessions) == 0 {
			return
		}
		if check == 0 {
			o.log.Info("ending database sessions of the task's previous worker", "sessions", sessions)
		}
		if backoff.Sleep(ctx, checkEvery) != nil {
			return
		}
	}
}
