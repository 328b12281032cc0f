package takeover

import (
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
)

const epochBits = 63

// lockName returns the expression for the name of a session's lock. Named locks are exclusive, so
// the name contains the session's id.
func (o Owner) lockName(session string, suffix any) string {
	return fmt.Sprintf("CONCAT('millrace_%x_%v_',%s)", o.task, suffix, session)
}

// MarkMySQL takes a named lock for each set bit of the epoch, and then one for the task. A single
// name with the epoch would not do: an ordinary user can test names, but cannot list them.
func (o Owner) MarkMySQL(ctx context.Context, exec func(ctx context.Context, statement string) error) {
	if o.epoch == 0 {
		return
	}
	var locks []string
	lock := func(suffix any) { locks = append(locks, "GET_LOCK("+o.lockName("CONNECTION_ID()", suffix)+",0)") }
	for bit := range epochBits {
		if o.epoch>>bit&1 == 1 {
			lock(bit)
		}
	}
	lock("task")
	// TiDB keeps a transaction open for each lock. A server without named locks does without marks.
	_ = exec(ctx, "SELECT "+strings.Join(locks, " AND ")+" FROM DUAL WHERE VERSION() NOT LIKE '%TiDB%'")
}

// EndOlderMySQL ends the sessions that MarkMySQL has marked with an older epoch of the task.
func (o Owner) EndOlderMySQL(ctx context.Context, query Query) { o.endOlderMySQL(ctx, query, "FALSE") }

// EndOlderMySQLAfterDDL is EndOlderMySQL, but lets a schema change finish, which can take hours.
// Meanwhile it returns a retriable error, and the caller must not write. A later call ends that
// session too, because it keeps its locks after the statement.
func (o Owner) EndOlderMySQLAfterDDL(ctx context.Context, query Query) error {
	spared := o.endOlderMySQL(ctx, query, "INFO LIKE 'ALTER TABLE %' OR INFO LIKE 'CREATE INDEX %'")
	if spared == "" {
		return nil
	}
	return connectors.Retriable(fmt.Errorf("session %s of the database still runs a schema change that the task "+
		"began before its restart: wait until it ends, or run KILL %[1]s to start it again", spared))
}

// endOlderMySQL spares the sessions that meet a condition, and returns one of them.
func (o Owner) endOlderMySQL(ctx context.Context, query Query, spare string) (spared string) {
	holds := func(suffix any) string { return "(IS_USED_LOCK(" + o.lockName("ID", suffix) + ")<=>ID)" }
	bits := make([]string, epochBits)
	for bit := range bits {
		bits[bit] = fmt.Sprintf("(%s<<%d)", holds(bit), bit)
	}
	// The bits are complete only once the task's lock exists, so IF reads that lock first.
	list := fmt.Sprintf("SELECT ID, IF(%s,1,0) FROM information_schema.PROCESSLIST WHERE IF(%s,%s,0) BETWEEN 1 AND %d",
		spare, holds("task"), strings.Join(bits, "|"), o.epoch-1)
	o.endOlder(ctx, func() (ended [][]string, _ error) {
		spared = ""
		sessions, err := query(ctx, list)
		for _, session := range sessions {
			if session[1] == "1" {
				spared = session[0]
				continue
			}
			ended = append(ended, session[:1])
			// The server looks the id up again: behind a proxy, a number could mean another session.
			// The statement fails if the session has just ended.
			if _, err := query(ctx, "KILL IS_USED_LOCK("+o.lockName(session[0], "task")+")"); err != nil {
				o.log.Debug("cannot end a database session", "session", session[0], "err", err)
			}
		}
		return ended, err
	})
	return spared
}
