package sqlsink

import (
	"context"
	"errors"
	"fmt"
	"log/slog"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/internal/takeover"
	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

// session is a task's config and its connection.
type session struct {
	tc        connectors.TaskContext
	v         configdef.Values
	policy    tables.Policy
	following tables.Following
	choices   choices
	mode      sqldb.Action
	dialect   sqldb.Dialect
	traits    *sqldb.Traits
	sql       sqlText
	connector sqldb.Connector
	db        sqldb.Database
	// migrates is set by followMigrations.
	migrates bool
}

// newSession reads the config, logs in, and ends the sessions of the task's former owners.
func newSession(ctx context.Context, tc connectors.TaskContext) (*session, error) {
	tc.Config = withoutDDL(tc.Config)
	v, problems := parseConfig(tc.Config)
	if len(problems) > 0 {
		return nil, configdef.AsError(problems)
	}
	d, c, err := address(v)
	if err != nil {
		return nil, err
	}
	c = c.ForOwner(takeover.OwnerOf(tc))
	t := &session{
		tc: tc, v: v, policy: policyOf(v), following: tables.FollowingOf(tc.Config), mode: actions[v.String(InsertMode)],
		dialect: d, traits: d.Traits(), sql: sqlText{d, v.String(ZeroDates) == "null"}, connector: c,
		choices: choicesOf(tc.Config, isPostgres(d)),
	}
	t.following.Truncate = v.Bool(TruncateEnabled) // the classes of JDBC sinks have another default
	t.db, err = c.Connect(ctx)
	if err != nil {
		return t, err
	}
	query := func(ctx context.Context, statement string) ([][]string, error) { return t.db.Texts(ctx, statement) }
	for _, owner := range takeover.Replaced(tc) {
		if isPostgres(d) {
			owner.EndOlderPostgres(ctx, query)
		} else if err := owner.EndOlderMySQLAfterDDL(ctx, query); err != nil {
			return nil, errors.Join(err, t.db.Close())
		}
	}
	return t, nil
}

// inspect returns a session that changes nothing by itself.
func inspect(ctx context.Context, config map[string]string) (*session, error) {
	tc := connectors.TaskContext{Connector: config["name"], Config: config, Logger: slog.New(slog.DiscardHandler)}
	return newSession(ctx, tc)
}

// besideOffsets returns the name of a table of the sink's own, in the schema of the offsets.
func (t *session) besideOffsets(name string) string {
	schema, _ := t.dialect.Split(t.v.String(OffsetsTable))
	return t.dialect.Join(schema, name)
}

// statesTable returns the name of the table with the states of copies.
func (t *session) statesTable() string { return t.besideOffsets(statesName) }

const statesName = "millrace_tables"

// serverError is an error of the server's, with what it means.
type serverError struct {
	verdict sqldb.Verdict
	err     error
}

func (e *serverError) Error() string { return e.err.Error() }

func (e *serverError) Unwrap() error { return e.err }

// failure says what went wrong with a statement, and whether it may pass.
func (t *session) failure(what string, err error) error {
	v := t.db.Judge(err)
	err = &serverError{v, fmt.Errorf("%s: %w", what, t.db.Explain(err))}
	if v == sqldb.Passing {
		t.db.Renew()
	}
	if v == sqldb.Passing || v == sqldb.GaveWay || v == sqldb.Outdated {
		return connectors.Retriable(err)
	}
	return err
}

// failed is failure for what may have gone well.
func (t *session) failed(what string, err error) error {
	if err == nil {
		return nil
	}
	return t.failure(what, err)
}

// moved tells that a part of a long flush is done.
func (t *session) moved() {
	if t.tc.Moved != nil {
		t.tc.Moved()
	}
}

// lasts reports whether a retry cannot help against err.
func lasts(err error) bool {
	se, ok := errors.AsType[*serverError](err)
	return !ok || se.verdict != sqldb.Passing && se.verdict != sqldb.GaveWay
}

// isLasting reports whether a retry cannot help against an error.
func isLasting(ctx context.Context, err error) bool {
	return ctx.Err() == nil && !connectors.IsRetriable(err) && !connectors.WantsRestart(err)
}

// lockDDL waits for a statement of a killed task, which the server may still run.
func (t *session) lockDDL(ctx context.Context) error {
	locked, err := t.db.Lock(ctx, t.tc.Connector)
	if err == nil && !locked {
		return connectors.Retriable(errors.New("the database still runs a schema change of an earlier task"))
	}
	return t.failed("lock", err)
}
