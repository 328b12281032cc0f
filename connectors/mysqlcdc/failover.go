package mysqlcdc

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/go-mysql-org/go-mysql/mysql"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/internal/network/backoff"
)

// catchUpPause is the time in which a promoted replica must advance in its relay log.
const catchUpPause = 3 * time.Second

// checkHasAll checks that the server has all transactions of a stored offset. A replica that lags
// behind gets them later. A server that takes writes and does not catch up has lost them.
func (s *settings) checkHasAll(ctx context.Context, c *conn, info *serverInfo, gtids string) error {
	find := c.missingOnMySQL
	if info.flavor == mysql.MariaDBFlavor {
		find = c.missingOnMariaDB
	}
	missing, lost, err := find(ctx, gtids)
	if err != nil || missing == "" {
		return err
	}
	if !lost && s.ReadsAnew() {
		if err := backoff.Sleep(ctx, catchUpPause); err != nil {
			return err
		}
		applying, err := c.isApplying(ctx, info, missing) // first, so that a commit meanwhile shows as progress
		if err != nil {
			return err
		}
		still, _, err := find(ctx, gtids)
		if err != nil || still == "" {
			return err
		}
		v, err := c.variables(ctx, "read_only")
		if err != nil {
			return err
		}
		lost = still == missing && !applying && v["read_only"] == "OFF"
	}
	if lost {
		return &purgedError{configdef.Errorf("the server has lost transactions %s, which Millrace has delivered, as in "+
			"a failover; with %s=when_needed, the source makes a new snapshot by itself", missing,
			configdef.Ref(keySnapshotMode))}
	}
	return connectors.Retriable(cdc.PositionLost(fmt.Errorf("the server lacks transactions %s, which the stored "+
		"offset contains. If it is a replica that lags behind, wait. If it was promoted and has applied its relay log, "+
		"run STOP REPLICA. If it was reset or replaced, the source needs a new snapshot", missing)))
}

// isApplying reports whether the server may be applying a missing transaction. A large one shows no
// progress until it commits. MariaDB tells the user only whether its applier runs.
func (c *conn) isApplying(ctx context.Context, info *serverInfo, missing string) (bool, error) {
	if info.flavor == mysql.MariaDBFlavor {
		row, err := c.one(ctx, "SHOW GLOBAL STATUS WHERE Variable_name='Slaves_running' AND Value<>'0'")
		return row != nil, err
	}
	row, err := c.one(ctx, "SELECT @@GLOBAL.gtid_owned")
	if err != nil {
		return false, err
	}
	return slices.ContainsFunc(strings.Split(missing, ","), func(gtids string) bool {
		server, _, _ := strings.Cut(strings.TrimSpace(gtids), ":")
		return strings.Contains(row[0], server)
	}), nil
}

// missingOnMySQL returns the GTIDs of a set that the server has not executed. They may still come.
func (c *conn) missingOnMySQL(ctx context.Context, gtids string) (missing string, lost bool, err error) {
	row, err := c.one(ctx, "SELECT GTID_SUBTRACT("+quoteText(gtids)+", @@GLOBAL.gtid_executed)")
	if err != nil || row[0] == "" {
		return "", false, err
	}
	// The server sends a transaction when it is in its log, a moment before it counts it as executed.
	waited, err := c.one(ctx, "SELECT WAIT_FOR_EXECUTED_GTID_SET("+quoteText(row[0])+", 1)")
	if err != nil || waited[0] == "0" {
		return "", false, err
	}
	return row[0], false, nil
}

// missingOnMariaDB describes the transactions up to a position that the server lacks. lost means
// that other transactions have taken their numbers.
func (c *conn) missingOnMariaDB(ctx context.Context, gtids string) (missing string, lost bool, err error) {
	set, err := mysql.ParseMariadbGTIDSet(gtids)
	if err != nil {
		return "", false, fmt.Errorf("cannot parse stored GTID position %q: %w", gtids, err)
	}
	row, err := c.one(ctx, "SELECT CONCAT(@@GLOBAL.gtid_binlog_state, ',', @@GLOBAL.gtid_slave_pos)")
	if err != nil {
		return "", false, err
	}
	// The highest numbers of each domain, and of each server in it, need not be the newest.
	ofDomain, ofServer := map[uint32]uint64{}, map[[2]uint32]uint64{}
	for text := range strings.SplitSeq(row[0], ",") {
		g, err := mysql.ParseMariadbGTID(text)
		if err != nil {
			return "", false, fmt.Errorf("cannot parse GTID position %q: %w", row[0], err)
		}
		server := [2]uint32{g.DomainID, g.ServerID}
		ofDomain[g.DomainID] = max(ofDomain[g.DomainID], g.SequenceNumber)
		ofServer[server] = max(ofServer[server], g.SequenceNumber)
	}
	// One unknown domain belongs to another server. A server that knows none was reset or replaced.
	knowsAny := false
	for domain := range set.(*mysql.MariadbGTIDSet).Sets {
		knowsAny = knowsAny || ofDomain[domain] > 0
	}
	var ranges []string
	for domain, read := range set.(*mysql.MariadbGTIDSet).Sets {
		has := ofServer[[2]uint32{domain, read.ServerID}]
		if (ofDomain[domain] > 0 || !knowsAny) && has < read.SequenceNumber {
			ranges = append(ranges, fmt.Sprintf("%d-%d-%d to %s", domain, read.ServerID, has+1, read))
			lost = lost || ofDomain[domain] >= read.SequenceNumber
		}
	}
	slices.Sort(ranges)
	return strings.Join(ranges, ", "), lost, nil
}
