package takeover

import (
	"context"
	"fmt"
)

// MarkPostgres takes two shared advisory locks: the task's number, and its sum with the epoch.
//
// pid is the process that the server has announced at the login. A pooler announces another one,
// and may later give the session to another client. MarkPostgres then takes no lock, and returns
// a statement that marks a single transaction.
func (o Owner) MarkPostgres(ctx context.Context, query Query, pid uint32) (markTransaction string) {
	if o.epoch == 0 {
		return ""
	}
	locks := func(function string) string {
		return fmt.Sprintf("SELECT %s(%d)::text, %[1]s(%[3]d)::text", function, o.task, o.task+o.epoch)
	}
	rows, err := query(ctx, fmt.Sprint(locks("pg_try_advisory_lock_shared"), " WHERE pg_backend_pid()=", pid))
	if err != nil || len(rows) > 0 {
		return ""
	}
	return locks("pg_try_advisory_xact_lock_shared")
}

// EndOlderPostgres ends the sessions that MarkPostgres has marked with an older epoch of the task.
func (o Owner) EndOlderPostgres(ctx context.Context, query Query) {
	statement := fmt.Sprintf(`SELECT CASE WHEN pg_terminate_backend(pid) THEN pid::text ELSE '' END
		FROM (SELECT pid, (classid::int8 << 32) | objid::int8 AS mark FROM pg_locks
			WHERE locktype='advisory' AND objsubid=1 AND granted) l
		GROUP BY pid HAVING bool_or(mark=%d) AND bool_or(mark>%[1]d AND mark<%d)`, o.task, o.task+o.epoch)
	o.endOlder(ctx, func() ([][]string, error) { return query(ctx, statement) })
}
