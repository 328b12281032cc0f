package mysqlcdc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/go-mysql-org/go-mysql/replication"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/network/backoff"
)

// A server that is restored from a snapshot of its disk keeps its UUID, and uses the lost GTIDs and binlog positions
// again. But no server appends to a binlog file of an earlier run. So the file that the connector has read last is
// then missing, is shorter, or was created at another time.

// logFile identifies a binlog file of one server.
type logFile struct {
	name    string
	created uint32 // Unix time of its format description
}

// noteFile remembers the newest binlog file, from the format description at its start.
func (s *stream) noteFile(format *replication.EventHeader) {
	if fileNumber(s.read.file) >= fileNumber(s.file.name) {
		s.file = logFile{s.read.file, format.Timestamp}
	}
}

// checkNotRestored checks that the server still has the history that the connector has read up to p. It cannot tell
// for another server, or if the file is purged.
func (s *settings) checkNotRestored(ctx context.Context, c *conn, info *serverInfo, p *position) error {
	if p.file.name == "" || p.serverUUID != info.uuid {
		return nil
	}
	logs, err := c.query(ctx, "SHOW BINARY LOGS")
	if err != nil || len(logs) == 0 {
		return err
	}
	restored := func(format string, args ...any) error {
		return &purgedError{configdef.Errorf("the server's history has changed, as after a restore from a snapshot: "+
			"%s. It may lack changes that Millrace has delivered; with %s=when_needed, the source makes a new snapshot by "+
			"itself", fmt.Sprintf(format, args...), configdef.Ref(keySnapshotMode))}
	}
	if newest := logs[len(logs)-1][0]; fileNumber(newest) < fileNumber(p.at.file) {
		return restored("its newest binlog is %s, but Millrace has read up to %s", newest, p.at)
	}
	for _, log := range logs {
		name, size := log[0], atoi(log[1])
		if name == p.at.file && size < p.at.pos {
			return restored("its binlog %s ends at %d, but Millrace has read up to %d", name, size, p.at.pos)
		}
		if name != p.file.name {
			continue
		}
		created, err := s.creationTime(ctx, info, name)
		if err != nil {
			return err
		}
		if created != p.file.created {
			return restored("its binlog %s is not the file that Millrace has read", name)
		}
	}
	return nil
}

// logWatchEvery separates two looks at the end of the server's log.
const logWatchEvery = 30 * time.Second

// errLogRewound ends a connection to a log that has begun again. The next connection finds the cause.
var errLogRewound = connectors.Retriable(errors.New("the server's binlog no longer has the stored position"))

// checkLogEnd ends the stream's connection if the log ends before its position. After RESET MASTER,
// MariaDB continues to send heartbeats for the deleted file. Any goroutine but the stream's may call it.
func (s *stream) checkLogEnd(ctx context.Context) error {
	var p position
	if err := s.snap.Do(ctx, func() { p = s.position() }); err != nil {
		return err
	}
	end, err := s.watch.prober.readEnd(ctx)
	if err != nil || end.Compare(p.at) >= 0 {
		return err
	}
	c, err := s.set.dial(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	// A position of another server proves nothing.
	if err := s.set.checkNotRestored(ctx, c, s.server, &p); !errors.As(err, new(*purgedError)) {
		return err
	}
	if err := s.snap.Do(ctx, func() { s.isRewound = true }); err != nil {
		return err
	}
	return errLogRewound
}

// watchLogEnd runs checkLogEnd until ctx ends.
func (s *stream) watchLogEnd(ctx context.Context) {
	for {
		select {
		case <-backoff.Tick(logWatchEvery):
			_ = s.checkLogEnd(ctx) // the stream reports a server that it cannot reach
		case <-ctx.Done():
			return
		}
	}
}

// creationTime reads the time of the format description of a binlog file.
func (s *settings) creationTime(ctx context.Context, info *serverInfo, file string) (uint32, error) {
	d, err := s.startDump(ctx, info, logPos{file: file}, nil, dumpOptions{id: s.serverID ^ 1<<31, untilEnd: true})
	if err != nil {
		return 0, err
	}
	defer d.close()
	for {
		e, err := d.next()
		if err != nil {
			return 0, err
		}
		if e.Header.EventType == replication.FORMAT_DESCRIPTION_EVENT {
			return e.Header.Timestamp, nil
		}
	}
}
