package clickhousesink

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// task passes the worker's calls to the parts that assemble connects. The worker makes one call at
// a time, so neither the task nor a part has a lock.
type task struct {
	tc        connectors.TaskContext
	cfg       *taskConfig
	db        *session
	follower  *follow.Follower
	designer  *tableDesigner
	matcher   *columnMatcher
	versions  *versionTable
	ledger    *ownerLedger
	catalog   *tableCatalog
	notices   *noticeBoard
	current   *currentViews
	views     *viewWatcher
	router    *recordRouter
	editor    *tableEditor
	batch     *rowBatch
	collector *rowCollector
	encoder   *blockEncoder
	stored    *rowReader
	relocator *rowRelocator
	counts    *follow.Counts
	load      sharedLoad

	written written
	// noted is nil where every row can be written again, or nothing can be noted.
	noted noted
	// stops means that a refused record ends the task. The next task gets the later records again, so
	// they must not be in a table that keeps every row.
	stops bool
	// trying makes insert only look for refused values.
	trying bool
	// block is the memory of the last insert, for the next.
	block []byte
}

var (
	_ connectors.SinkTask      = (*task)(nil)
	_ connectors.TableFollower = (*task)(nil)
)

// Open implements connectors.SinkTask.
func (t *task) Open(ctx context.Context, tc connectors.TaskContext) error {
	v, problems := spec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	c, err := connect(ctx, v)
	if err != nil {
		return err
	}
	return t.open(ctx, tc, v, c, c.version)
}

func (t *task) open(ctx context.Context, tc connectors.TaskContext, v configdef.Values, s server,
	version int,
) error {
	byTopic, err := parseMap(v.String(keyTableMap))
	t.assemble(tc, v, s, version, byTopic) // also after an error, because Close needs the server
	if t.cfg.mode.analytics && version < tokens {
		return connectors.WithCode(errors.New("tables for analytics need ClickHouse 22.2 or later: upgrade the server, "+
			"or remove the purpose"), connectors.CodeServerSetting, "")
	}
	if err != nil {
		return err
	}
	if t.cfg.choices.Arranges() && (version < tokens || t.cfg.mode.insert) {
		return connectors.WithCode(errors.New("an order or partitions in the config need ClickHouse 22.2 or later, and "+
			keyMode+"=upsert"), connectors.CodeInvalidConfig, "")
	}
	if t.views.loadViews(ctx); !t.cfg.mode.insert {
		return nil
	}
	t.noted, err = loadNoted(ctx, tc)
	return err
}

// Close implements connectors.SinkTask.
func (t *task) Close() error {
	if t.db != nil {
		t.db.close()
	}
	return nil
}

// Flush implements connectors.SinkTask: an INSERT for each table. What comes again after a failure changes nothing (versions.go).
func (t *task) Flush(ctx context.Context) (err error) {
	defer t.batch.reset() // what fails is put again
	defer func() {
		if t.written.end(err != nil); t.noted == nil {
			return
		}
		remember := t.forget
		if err != nil {
			remember = t.note
		}
		if nerr := remember(ctx); nerr != nil {
			t.tc.Logger.Warn("the sink cannot record which tables have rows of a failed batch; a restart may write these "+
				"rows twice", "err", nerr)
		}
	}()
	guilty, err := t.try(ctx)
	if err != nil {
		return err
	}
	for _, name := range t.batch.order {
		if t.stops && len(guilty) > 0 {
			break
		}
		p := t.batch.pending[name]
		if p.t.version >= 0 {
			if err := t.versions.base(ctx); err != nil {
				return err
			}
		}
		partition, first := p.rows[0].from.tp, p.rows[0].offset
		whole, partial := p.rows, []row(nil)
		if slices.ContainsFunc(p.rows, func(r row) bool { return r.partial }) {
			whole = nil
			for _, r := range p.rows {
				if r.partial {
					partial = append(partial, r)
				} else {
					whole = append(whole, r)
				}
			}
		}
		write := t.write
		if t.cfg.following.Shape != tables.Mirror {
			write = t.writeShaped
		}
		found, err := write(ctx, p.t, whole)
		if err == nil && len(partial) > 0 { // they build on the others
			var more []error
			more, err = t.writePartial(ctx, p.t, partial)
			found = append(found, more...)
		}
		if err != nil {
			if hasCode(err, 16, 60) {
				t.catalog.forgetTable(name) // somebody has changed the table; the next put looks at it again
				return connectors.Retriable(err)
			}
			if hasCode(err, accessDenied) {
				err = tables.OfTable(name, err)
			} else if hasCode(err, unknownIdentifier) {
				err = tables.OfTable(name, connectors.WithCode(fmt.Errorf("a materialized view of table %s reads a column that "+
					"was renamed or dropped: change the view's query: %w", name, err), connectors.CodeViewDetached, ""))
			}
			return tables.Blocks(partition, first, err)
		}
		guilty = append(guilty, found...)
	}
	if len(guilty) > 0 {
		return t.confirm(ctx, guilty)
	}
	t.counts.Report(t.tc)
	t.notices.check(ctx)
	return nil
}

// try looks for values that can't be written before any table has rows of the batch, where that matters.
func (t *task) try(ctx context.Context) (guilty []error, err error) {
	if !t.stops {
		return nil, nil
	}
	t.trying = true
	defer func() { t.trying = false }()
	for _, name := range t.batch.order {
		p := t.batch.pending[name]
		if len(t.batch.order) == 1 && !slices.ContainsFunc(p.rows, func(r row) bool { return r.shape.has != p.rows[0].shape.has }) {
			return nil, nil // one insert, which looks itself
		}
		found, err := t.write(ctx, p.t, slices.Clone(p.rows))
		if err != nil {
			return nil, err
		}
		guilty = append(guilty, found...)
	}
	return guilty, nil
}

// confirm blames records only if their tables still have the columns that the sink knew. Somebody
// may have widened a column for just these values.
func (t *task) confirm(ctx context.Context, guilty []error) error {
	for _, name := range t.batch.order {
		tgt := t.batch.pending[name].t
		known := tgt.reads
		if err := t.catalog.read(ctx, tgt); err != nil {
			return err
		}
		if tgt.reads != known {
			t.catalog.forgetTable(name)
			return connectors.Retriable(fmt.Errorf("table %s has changed: the sink writes the batch again", name))
		}
	}
	return blame(guilty)
}

// blame joins the blames of records, one for each: an update may have made two rows.
func blame(guilty []error) error {
	seen := map[int]bool{}
	return errors.Join(slices.DeleteFunc(guilty, func(err error) bool {
		index := connectors.Blamed(err)[0].Index
		again := seen[index]
		seen[index] = true
		return again
	})...)
}

// write inserts a table's rows: at once, or by the columns that they have. Deletes go with the others. It returns blame for rows that can't be written.
func (t *task) write(ctx context.Context, tgt *target, rows []row) (guilty []error, err error) {
	if t.cfg.mode.insert {
		rows = slices.DeleteFunc(rows, func(r row) bool { return t.written.has(tgt.name, &r) || t.noted.has(tgt.name, &r) })
	}
	if len(rows) == 0 {
		return nil, nil
	}
	if err := t.matcher.renew(tgt, rows); err != nil {
		return nil, err
	}
	if len(tgt.arranged) > 0 && !t.trying {
		if rows, err = t.relocator.relocate(ctx, tgt, rows); len(rows) == 0 || err != nil {
			return nil, err
		}
	}
	if has := rows[0].shape.has; !slices.ContainsFunc(rows, func(r row) bool { return r.shape.has != has || r.deleted }) {
		return t.insert(ctx, tgt, has, rows)
	}
	first := "" // the identity alone
	if i := slices.IndexFunc(rows, func(r row) bool { return !r.deleted }); i >= 0 {
		first = rows[i].shape.has
	}
	groups, order := map[string][]row{}, []string{}
	for _, r := range rows { // in their order, which counts where one message has several changes of a row
		has := r.shape.has
		if r.deleted {
			has = first
		}
		if groups[has] == nil {
			order = append(order, has)
		}
		groups[has] = append(groups[has], r)
	}
	for _, has := range order {
		found, err := t.insert(ctx, tgt, has, groups[has])
		if err != nil {
			return nil, err
		}
		if guilty = append(guilty, found...); t.stops && !t.trying && len(guilty) > 0 {
			break
		}
	}
	return guilty, nil
}

// refused are the server's exceptions about values.
var refused = []int{6, 26, 27, 38, 41, 69, 70, 72, 117, 128, 131, 321, 376, 395, 407, 469, 675, 676, 691}

// insert sends rows of the columns that has tells. When the server refuses values, the rows are halved until the
// guilty are found: what gets through meanwhile comes again and changes nothing (see written).
func (t *task) insert(ctx context.Context, tgt *target, has string, rows []row) (guilty []error, err error) {
	names, columns, guilty := t.encoder.encode(tgt, has, rows)
	if len(guilty) > 0 || t.trying {
		return guilty, nil
	}
	t.block = appendBlock(t.block[:0], names, columns, len(rows))
	if err = t.db.insert(ctx, insertSQL(tgt.name, names), t.encoder.token(tgt.name, rows), t.block); err != nil {
		t.block = nil // a request that was given up may still read it
	}
	switch {
	case err == nil:
		for _, c := range columns {
			t.counts.ZeroDates += c.zeroDates
		}
		if t.cfg.mode.insert {
			t.written.add(tgt.name, rows)
		}
		return nil, nil
	case tooManyPartitions(err):
		if t.db.anyPartitions() {
			return t.insert(ctx, tgt, has, rows)
		}
		return nil, fmt.Errorf(
			"cannot write to %s: the rows belong to more partitions than a single insert may have: raise %s in %s, or create the table again with larger partitions: %w",
			tgt.name, partitionsMax, keySettings, err,
		)
	case !hasCode(err, refused...) || connectors.IsRetriable(err):
		return nil, fmt.Errorf("cannot write to %s: %w", tgt.name, err)
	case len(rows) == 1:
		return []error{&connectors.RecordError{
			Index: rows[0].index,
			Err:   fmt.Errorf("cannot write to %s: %w", tgt.name, err),
		}}, nil
	}
	for part := range slices.Chunk(rows, (len(rows)+1)/2) {
		found, err := t.insert(ctx, tgt, has, part)
		if err != nil {
			return nil, err
		}
		if guilty = append(guilty, found...); t.stops && len(guilty) > 0 {
			break
		}
	}
	return guilty, nil
}

// ConfirmTarget lets a pipeline's worker check that the target has lost no writes.
func (t *task) ConfirmTarget(ctx context.Context, now bool) error {
	t.notices.check(ctx) // an idle sink has no other occasion
	if err := t.current.checkFormer(ctx, now); err != nil {
		t.tc.Logger.Debug("cannot check the views of current rows", "err", err)
	}
	return t.follower.ConfirmTarget(ctx, now)
}

// FollowTable implements connectors.TableFollower.
func (t *task) FollowTable(
	ctx context.Context, e connectors.TableEvent, sample *record.Record,
) (*connectors.Finding, error) {
	t.editor.event = sample
	defer func() { t.editor.event = nil }()
	defer t.notices.check(ctx)
	t.notices.checkSoon() // the event may create the table for which a view waits
	return t.follower.FollowTable(ctx, e, sample)
}

// Put implements connectors.SinkTask.
func (t *task) Put(ctx context.Context, records []record.Record) error {
	return t.collector.collect(ctx, records)
}
