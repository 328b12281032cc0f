package mysqlcdc

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"
)

// rdsPurgeTime is about how long Amazon RDS keeps a binlog without a retention.
const rdsPurgeTime = 5 * time.Minute

// retention says how long a server keeps its binlog.
type retention struct {
	// kept is 0 if the server keeps it until somebody purges it.
	kept time.Duration
	// onRDS means that Amazon RDS purges the binlog, whatever the server's variables say. hidden means
	// that the user may not read its setting, so that kept is the default.
	onRDS, hidden bool
}

func (c *conn) retention(ctx context.Context) (retention, error) {
	v, err := c.variables(ctx, "binlog_expire_logs_seconds", "expire_logs_days", "basedir")
	if err != nil {
		return retention{}, err
	}
	if strings.HasPrefix(v["basedir"], "/rdsdbbin/") {
		return c.retentionOnRDS(ctx, "mysql.rds_configuration")
	}
	if seconds := atoi(v["binlog_expire_logs_seconds"]); seconds > 0 {
		return retention{kept: time.Duration(seconds) * time.Second}, nil
	}
	days, err := time.ParseDuration(cmp.Or(v["expire_logs_days"], "0") + "h")
	return retention{kept: days * 24}, err
}

func (c *conn) retentionOnRDS(ctx context.Context, table string) (retention, error) {
	row, err := c.one(ctx, "SELECT value FROM "+table+" WHERE name='binlog retention hours'")
	r := retention{kept: rdsPurgeTime, onRDS: true, hidden: err != nil}
	if row != nil {
		r.kept = max(r.kept, time.Duration(atoi(row[0]))*time.Hour)
	}
	if isMissing(err) {
		return r, nil
	}
	return r, ignoreRefusal(err)
}

// String completes the sentence "the server …".
func (r retention) String() string {
	if r.hidden {
		return "may keep its binlog for only minutes, as Amazon RDS does by default"
	}
	return fmt.Sprintf("keeps its binlog for %v", r.kept)
}

// fix returns the statements that set a retention.
func (r retention) fix(wanted time.Duration) string {
	if !r.onRDS {
		return fmt.Sprintf("SET GLOBAL binlog_expire_logs_seconds=%d", int(wanted.Seconds()))
	}
	const hoursMax = 168 // the limit of RDS
	call := fmt.Sprintf("CALL mysql.rds_set_configuration('binlog retention hours', %d)",
		min(int(wanted.Hours()), hoursMax))
	if r.hidden {
		call += ", and grant the user SELECT ON mysql.rds_configuration"
	}
	return call
}
