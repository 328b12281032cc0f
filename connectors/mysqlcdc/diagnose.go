package mysqlcdc

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// shortestRetention is for how long a log should be kept: a weekend without anybody who looks.
const shortestRetention = 72 * time.Hour

// diagnose finds what the connector can live with until something else goes wrong.
func diagnose(ctx context.Context, config map[string]string) ([]connectors.Diagnosis, error) {
	s, problems := parseSettings("", "doctor", config)
	if err := configdef.AsError(problems); err != nil {
		return nil, err
	}
	c, err := s.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()
	info, _, err := s.inspect(ctx, c)
	if err != nil {
		return nil, err
	}
	checked, err := newChecker(s).run(ctx, c)
	if err != nil {
		return nil, err
	}
	var out cdc.Diagnoses
	out.AddFindings(checked.findings)
	if !info.gtid {
		out.Add(connectors.CodeServerSetting, "Set gtid_mode=ON and enforce_gtid_consistency=ON.",
			"The server has no GTIDs: after a failover, the connector cannot continue on another server.")
	}
	if !info.fullMetadata {
		out.Add(connectors.CodeServerSetting, "SET GLOBAL binlog_row_metadata='FULL'", "binlog_row_metadata is not FULL, "+
			"so events have no column names. After a table was altered, the connector may have to stop.")
	}
	log, err := c.retention(ctx)
	if err != nil {
		return nil, err
	}
	if log.kept > 0 && log.kept < shortestRetention {
		out.Add(connectors.CodeLogRetention, log.fix(shortestRetention),
			"The server %v: after a longer stop, the connector needs a new snapshot.", log)
	}
	tables, err := s.tables(ctx, c)
	if err != nil {
		return nil, err
	}
	var without []string
	for id, t := range tables {
		if t.Keyless {
			without = append(without, id.String())
		}
	}
	if slices.Sort(without); len(without) > 0 {
		out.Add(connectors.CodeNoKey, "Give them a primary key, or name columns that are unique in message.key.columns.",
			"Tables without primary key: %s. A sql sink rejects their rows.", strings.Join(without, ", "))
	}
	return out, nil
}
