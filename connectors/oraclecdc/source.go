package oraclecdc

import (
	"context"
	"fmt"
	"strconv"
	"sync/atomic"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

const version = "0.1.0"

const debeziumClass = "io.debezium.connector.oracle.OracleConnector"

func init() {
	connectors.Register(connectors.Plugin{
		Class: "oracle", Aliases: []string{debeziumClass}, Kind: connectors.KindSource, Version: version,
		Doc:  "Captures the rows of Oracle tables and all their changes, with a flashback query and LogMiner. Not yet tested on a real Oracle database.",
		Spec: spec, KeyConverter: "json", ValueConverter: "canal-json", Validate: validate, CheckOffset: checkOffset, NewSource: func() connectors.SourceTask { return &source{connect: connect} },
	})
}

// validate logs in.
func validate(ctx context.Context, config map[string]string) []configdef.Problem {
	s, problems := parseSettings(config)
	if len(problems) > 0 {
		return problems
	}
	db, err := connect(ctx, s)
	if err == nil {
		db.close()
		return nil
	}
	key, shown := keyHost, s.host
	if loginRefused(err) {
		key, shown = keyUser, s.user
	}
	return []configdef.Problem{configdef.InvalidBecause(key, shown, err)}
}

func checkOffset(config map[string]string, o connectors.Offset) error {
	s, problems := parseSettings(config)
	if err := configdef.AsError(problems); err != nil {
		return err
	}
	if len(o.Partition) != 1 || o.Partition["server"] != s.prefix {
		return fmt.Errorf(`the partition of this connector must be {"server": %q}`, s.prefix)
	}
	if o.Position == nil {
		return nil
	}
	_, err := decodePosition(o.Position)
	return err
}

// source is a task: a miner on a goroutine of its own, which ends with cancel.
type source struct {
	cdc.Task
	connect func(context.Context, *settings) (database, error)
	db      database
	// drainAsked is true from a Drain until the miner has seen it.
	drainAsked atomic.Bool
}

var _ connectors.SourceTask = (*source)(nil)

// Open checks the server, finds the place to go on from, and starts to read.
func (t *source) Open(ctx context.Context, tc connectors.SourceContext) error {
	s, problems := parseSettings(tc.Config)
	if err := configdef.AsError(problems); err != nil {
		return err
	}
	if err := s.shape.Prepare(ctx, &t.Task, tc, s.partition()); err != nil {
		return err
	}
	if s.shape.Headers {
		s.envelope.Headers = []record.Header{
			record.TextHeader("__debezium.context.connectorLogicalName", s.prefix),
			record.TextHeader("__debezium.context.taskId", strconv.Itoa(tc.Task)),
			record.TextHeader("__debezium.context.connectorName", "oracle"),
		}
	}
	var err error
	if t.db, err = t.connect(ctx, s); err != nil {
		return err
	}
	m := &miner{set: s, db: t.db, log: tc.Logger, report: tc.Report, out: make(chan *connectors.Batch, 2), buf: buffer{dir: s.dir, limit: s.memory, open: map[string]*txn{}}}
	m.drainAsked = &t.drainAsked
	stored, err := tc.Offset(ctx, s.partition())
	if err != nil {
		return fmt.Errorf("cannot read the stored offset: %w", err)
	}
	if stored != nil {
		p, err := decodePosition(stored)
		if err != nil {
			return err
		}
		m.pos = *p
	} else if m.pos, err = begin(ctx, s, t.db); err != nil {
		return err
	}
	t.BatchRows = m.set.batchRows
	t.Start(t.Outlive(ctx), m.out, func(ctx context.Context) error {
		err := m.run(ctx)
		if !lost(err) || s.snapshotMode != "when_needed" {
			return err
		}
		tc.Logger.Warn("the server no longer has the log at the stored offset; the connector starts a new snapshot", "err", err)
		if m.pos, err = begin(ctx, s, t.db); err != nil {
			return err
		}
		m.seen, m.batch = nil, nil
		return m.run(ctx)
	})
	return nil
}

// begin is the position of a new snapshot, as of now. Transactions that are open now began earlier, and so the log is read from there.
func begin(ctx context.Context, s *settings, db database) (position, error) {
	// What begins after the first SCN is in the log from there on, and what began before and is still open is known to oldest.
	first, err := db.now(ctx)
	if err != nil {
		return position{}, err
	}
	oldest, err := db.oldest(ctx)
	if err != nil {
		return position{}, err
	}
	now, err := db.now(ctx)
	if err != nil {
		return position{}, err
	}
	if oldest > 0 {
		first = min(first, oldest)
	}
	return position{scn: first, commit: now, all: true, snapshot: s.snapshotMode != "no_data"}, nil
}

// Committed has nothing to do: the server keeps its log by its own rules.
func (t *source) Committed(context.Context, connectors.Offset) error { return nil }

// Close ends the task's goroutine.
func (t *source) Close() error {
	err := t.Task.Close()
	if t.db != nil {
		t.db.close()
		t.db = nil
	}
	return err
}
