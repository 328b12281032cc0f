package verify

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/network/backoff"
	"github.com/millrace/millrace/internal/verify/lockstep"
)

// Options say what to compare, and how gently.
type Options struct {
	Source, Copy Place
	// Key are the columns that tell rows apart; empty: those of the primary key, or else whole rows.
	Key []string
	// CheckKey requires that Key is also the copy's primary key.
	CheckKey bool
	// Multiset compares whole rows and their numbers if Key is empty, or if no condition can select its values.
	Multiset bool
	// OwnRows leaves out the rows of PostgreSQL tables that inherit from the compared ones.
	OwnRows bool
	// CopyColumn returns the copy's name for a column of the source. Optional.
	CopyColumn func(name string) string
	// Replaces means that the user has let the sink replace the values that the copy cannot hold.
	Replaces bool
	// CharTrimmed means that the copy has char(n) without its padding.
	CharTrimmed bool
	// Skip names columns that are not compared. Optional.
	Skip func(column string) bool
	// Format has the changes that the source's messages make. Strict ignores all that no user has chosen.
	Format Format
	// ChunkRows is how many rows one statement reads. 0: 5000.
	ChunkRows int
	// RowsPerSecond bounds how many rows are compared in a second; 0: no bound.
	RowsPerSecond int
	// Pace replaces RowsPerSecond. It takes the rows of a read, and returns when the next may begin. Optional.
	Pace func(ctx context.Context, rows int) error
	// Share joins the reads of the source with those for other copies of the table. RowsBefore counts the
	// rows up to After, so that the comparison which is behind can catch up. Both are optional.
	Share      *lockstep.Member
	RowsBefore int64
	// Small means that the table probably has fewer rows than a chunk.
	Small bool
	// Glance, if set, supplies the results of all reads. Run then does not retry, and fails at a
	// difference or a second chunk.
	Glance *Glimpse
	// Exact has every row compared here, not by sums that the databases compute.
	Exact bool
	// After is the key to go on behind, as Report.UpTo had it.
	After []string
	// Repaired is an earlier report on the same tables, whose differences have been repaired. The
	// comparison then reads only these rows, and the rest of the table after the report's end. Optional.
	Repaired *Report
	// Only limits the comparison to the rows with these keys, unless no condition can select them.
	// Optional.
	Only iter.Seq[change.Row]
	// KeysOnly makes Run fail with a contract.NoLookupError if Only would need a scan. A row then counts
	// as moving as soon as both sides change it between two looks.
	KeysOnly bool
	// SourceReads shares the reads of Only with other comparisons. Optional.
	SourceReads SourceReads
	// Reached is told now and then up to which key the tables are equal, and how many rows that
	// covers. Optional.
	Reached func(upTo []string, rows int64)
	// Most is how many differences are looked for. 0: 1000.
	Most int
	// KeepExtra means that rows which only the copy has are no difference, and KeepChanged that rows
	// with other values are none. The report only counts them.
	KeepExtra, KeepChanged bool
	// KeepMissing is the same for rows that only the source has.
	KeepMissing bool
	// Kept is a table with the keys of further such rows. It need not exist. Optional.
	Kept *Place
	// Strict reports kept and expired rows as differences, for a copy that must replace its source.
	Strict bool
	// Hidden leaves the values out of the report.
	Hidden bool

	// Settle is how long a row may differ before it counts, where Mark does not tell more. 0: 30 seconds.
	Settle time.Duration
	// Marks is the number of consecutive marks at which a row must differ. More than one protects against a row that
	// alternates between two states.
	Marks int
	// Looks is the number of reads after which a row that changes all the time counts as moving. 0: 30.
	Looks int
	// SkipMoving counts a row as moving as soon as the source changes it between two looks. It is for
	// callers that compare all changed rows later.
	SkipMoving bool
	// Permit is optional. If it returns an error, the deletion of extra rows does not take effect.
	Permit func(ctx context.Context) error
	// Mark returns a function that tells whether all that the source had when Mark was called has reached the copy. Optional; an error: it is
	// not known.
	Mark func(ctx context.Context) (reached func(context.Context) (bool, error), err error)
}

// Comparison compares one table.
type Comparison struct {
	o      Options
	sides  [2]*side
	report *Report
	// predictor is set while the source is read through its Shortcut.
	predictor *predictor
	// types has the types of each side's columns at the start.
	types [2]map[string]string
	// sums: the databases' sums are used; wasted counts chunks in a row whose sums differed and whose rows did not.
	sums   bool
	wasted int
	// differing counts the consecutive chunks with differences.
	differing int
	suspects  map[string]*suspect
	kept      keptRows
	// keptKeys is nil until readKeptKeys has run.
	keptKeys map[string]bool
	style    walkStyle
	// start is that of the present chunk.
	start chunkStart
	// settled is the end of the last look at the suspects.
	begun, settled time.Time
	rows           atomic.Int64
	// paced is the time at which RowsPerSecond allows the next read.
	paced time.Time
}

// chunkStart is a place at which a comparison can continue.
type chunkStart struct {
	number int
	// after is the last key before the chunk, and rows the number of the source's rows up to it.
	after []string
	rows  int64
	kept  keptRows
}

// New prepares a comparison.
func New(o Options) *Comparison {
	if o.ChunkRows == 0 {
		o.ChunkRows = 5000
	}
	if o.Most == 0 {
		o.Most = 1000
	}
	if o.Looks == 0 {
		o.Looks = looksMax
	}
	if o.Settle == 0 {
		o.Settle = 30 * time.Second
	}
	if o.Strict {
		o.KeepMissing, o.KeepExtra, o.KeepChanged = false, false, false
		o.Format, o.Kept = Format{ReplacesInvalidText: o.Format.ReplacesInvalidText}, nil
	}
	if o.Glance != nil {
		o = o.Glance.adapt(o)
	}
	return &Comparison{o: o, sums: !o.Exact, suspects: map[string]*suspect{}}
}

// Progress is how many rows are compared. It may be called from any goroutine.
func (c *Comparison) Progress() int64 { return c.rows.Load() }

// errEnough ends a comparison that has found as many differences as were asked for.
var errEnough = errors.New("enough")

// Run compares the tables. Where it fails or is ended, the report says how far it came.
func (c *Comparison) Run(ctx context.Context) (*Report, error) {
	c.begun, c.paced, c.settled, c.start.after = time.Now(), time.Now(), time.Now(), c.o.After
	c.report = &Report{
		Source: c.o.Source.String(), Copy: c.o.Copy.String(), NotCompared: []string{}, Differences: []Difference{},
	}
	err := c.match(ctx)
	if err == nil && len(c.o.After) > 0 && len(c.o.After) != c.sides[0].keys {
		err = fault.New(fault.Invalid, "the key in --after has %d values, but the table's key has %d columns",
			len(c.o.After), c.sides[0].keys)
	}
	if err == nil {
		err = c.walk(ctx)
	}
	c.endWalk()
	if err == nil {
		err = c.settle(ctx, 0)
	}
	end := c.firstOpen()
	c.report.Complete, c.report.UpTo, c.report.rowsUpTo = err == nil, end.after, end.rows
	c.report.keptUpTo, c.report.kept = end.kept, c.kept
	c.report.KeptMissing, c.report.KeptExtra, c.report.KeptChanged = c.kept.missing, c.kept.extra, c.kept.changed
	if c.o.Replaces {
		c.report.Replaced = c.kept.replaced
	} else {
		c.report.Misfits = c.kept.replaced
	}
	switch {
	case err == nil:
		c.report.rowsBefore = 0
	case errors.Is(err, errEnough):
		err = nil
		for _, s := range c.suspects {
			c.report.rowsOpen += int64(b2i(s.source[0] != sum{}))
		}
	default:
		c.report.Pending += int64(len(c.suspects))
	}
	c.report.finish(c.rows.Load(), time.Since(c.begun))
	return c.report, err
}

// walk finds the suspects.
func (c *Comparison) walk(ctx context.Context) error {
	if c.o.KeepChanged && c.sides[0].keys == 0 { // a changed row looks like a missing and an extra one
		c.o.KeepMissing, c.o.KeepExtra = true, true
	}
	if c.o.Glance != nil {
		return c.glanceOnce(ctx)
	}
	if done, err := c.compareOnly(ctx); done || err != nil {
		return err
	}
	if c.needsScans() {
		c.start.after = nil
		return c.scansWithShortcut(ctx)
	}
	if done, err := c.recheck(ctx); done || err != nil {
		return err
	}
	if err := c.openShortcut(ctx); err != nil {
		return err
	}
	if c.ordered() {
		return c.spans(ctx)
	}
	return c.lookups(ctx)
}

// firstOpen returns the start of the first chunk that has no result yet.
func (c *Comparison) firstOpen() chunkStart {
	first := c.start
	for _, s := range c.suspects {
		if s.start.number < first.number {
			first = s.start
		}
	}
	return first
}

// ordered reports whether both databases have the key in the same order.
func (c *Comparison) ordered() bool {
	a, b := c.sides[0], c.sides[1]
	for i := range a.keys {
		if !alike(a.columns[i], b.columns[i], a.pairs[i]) {
			return false
		}
	}
	return true
}

// spans compares the same ranges of the key on both sides.
func (c *Comparison) spans(ctx context.Context) error {
	style := byRange
	if isPlain := c.sums && c.predictor == nil; isPlain && c.o.Small && c.start.after == nil {
		style = asWhole
	}
	if err := c.beginWalk(ctx, style); err != nil {
		return err
	}
	if c.style == asWhole && c.isEqualAtOnce(ctx) {
		return c.pace(ctx, int(c.rows.Load()))
	}
	for {
		var hi []string
		if err := c.patiently(ctx, func() (err error) { hi, err = c.span(ctx, c.start.after); return err }); err != nil {
			return err
		}
		read := int(c.rows.Load()-c.start.rows) + c.predictor.droppedRows()
		if hi == nil {
			return c.pace(ctx, read)
		}
		if err := c.between(ctx, hi, c.kept, read); err != nil {
			return err
		}
	}
}

// span compares the rows behind lo, and returns up to where; nil: to the end.
func (c *Comparison) span(ctx context.Context, lo []string) ([]string, error) {
	a, b := c.sides[0], c.sides[1]
	hi, err := a.bound(ctx, a.span(lo, nil), c.o.ChunkRows)
	if err != nil {
		return nil, err
	}
	// The copy may have many more rows there: a chunk is bounded on both sides.
	less, err := b.bound(ctx, b.span(lo, hi), 2*c.o.ChunkRows)
	if err != nil {
		return nil, err
	}
	if less != nil {
		hi = less
	}
	sums := c.sums && c.differing < 2 // among scattered differences, sums only double the reads
	if sums {
		same, n, err := c.sameTotals(ctx, lo, hi)
		if err != nil {
			return nil, err
		}
		if same {
			c.wasted, c.differing = 0, 0
			c.rows.Add(n)
			return hi, nil
		}
	}
	var rows [2]map[string]*row
	if err := c.both(ctx, func(ctx context.Context, s *side) (err error) {
		rows[s.at], err = c.readChunk(ctx, s, s.span(lo, hi))
		return err
	}); err != nil {
		return nil, err
	}
	if err := c.confirm(ctx, a.span(lo, hi), rows[0], rows[1]); err != nil {
		return nil, err
	}
	if err := c.markExpired(ctx, rows[0], rows[1]); err != nil {
		return nil, err
	}
	if c.differing++; c.compare(rows[0], rows[1]) == 0 {
		c.differing = 0
	}
	c.rows.Add(int64(len(rows[0])))
	if sums && c.differing == 0 {
		c.wasted++ // both write some value in another way, or it was changed just then
		c.sums = c.wasted < 3
	}
	return hi, nil
}

// sameTotals compares what the databases compute. That one of them can't is no error.
func (c *Comparison) sameTotals(ctx context.Context, lo, hi []string) (same bool, rows int64, err error) {
	var totals [2]total
	err = c.both(ctx, func(ctx context.Context, s *side) (err error) {
		totals[s.at], err = c.predictor.total(ctx, s, s.span(lo, hi))
		return err
	})
	if err != nil {
		if passes(err) || ctx.Err() != nil {
			return false, 0, err
		}
		c.sums = false // an old server without SHA-256, a row too large for it: the rows will tell
		return false, 0, nil
	}
	_, err = fmt.Sscan(totals[0].rows, &rows)
	return totals[0] == totals[1], rows, err
}

// both does the same on both sides at once.
func (c *Comparison) both(ctx context.Context, do func(context.Context, *side) error) error {
	if c.o.Glance != nil && c.sides[0].Derived != nil {
		return c.copyThenSteps(ctx, do)
	}
	g, ctx := errgroup.WithContext(ctx)
	for _, s := range c.sides {
		g.Go(func() error { return do(ctx, s) })
	}
	return g.Wait()
}

// lookupRows bounds how many keys one statement names.
const lookupRows = 500

// between ends a chunk: it looks at the suspects, and rests. A look waits for the copy, so it serves
// the suspects of many chunks.
func (c *Comparison) between(ctx context.Context, upTo []string, kept keptRows, read int) error {
	defer c.o.Share.Advance(c.o.ChunkRows)
	c.start = chunkStart{c.start.number + 1, upTo, c.rows.Load(), kept}
	if len(c.suspects) > suspectsMax || time.Since(c.settled) >= lookLast {
		if err := c.settle(ctx, suspectsMax/2); err != nil {
			return err
		}
		c.settled = time.Now()
		// A comparison that continues at a checkpoint knows nothing of the earlier rows but their number.
		r, at := c.report, c.firstOpen()
		isEqual := int64(len(r.Differences))+r.Moving+r.Pending == 0 && (c.o.Replaces || c.kept.replaced == 0)
		if c.o.Reached != nil && isEqual {
			c.o.Reached(at.after, at.rows)
		}
	}
	return c.pace(ctx, read)
}

// pace waits as long as RowsPerSecond demands for a number of rows. Earlier idle time permits no burst.
func (c *Comparison) pace(ctx context.Context, rows int) error {
	if c.o.Pace != nil {
		began := time.Now()
		err := c.o.Pace(ctx, rows)
		waited := time.Since(began)
		for _, s := range c.suspects { // a long pause must not use up their patience
			s.since, s.stuck = s.since.Add(waited), s.stuck.Add(waited)
		}
		return err
	}
	if c.o.RowsPerSecond <= 0 {
		return ctx.Err()
	}
	c.paced = c.paced.Add(time.Duration(rows) * time.Second / time.Duration(c.o.RowsPerSecond))
	wait := time.Until(c.paced)
	if wait < 0 {
		c.paced = time.Now()
	}
	return backoff.Sleep(ctx, wait)
}

// patiently does a step again while a server is away.
func (c *Comparison) patiently(ctx context.Context, step func() error) error {
	for n := 0; ; n++ {
		err := step()
		if err == nil || ctx.Err() != nil || !passes(err) || n == 9 || c.o.Glance != nil {
			return err
		}
		if err := (backoff.Policy{Min: 200 * time.Millisecond, Max: 30 * time.Second}).Wait(ctx, n); err != nil {
			return err
		}
	}
}

// passes reports whether an error is none of the server's answers, or one that says that it is not ready.
func passes(err error) bool {
	if e, ok := errors.AsType[*mysql.MySQLError](err); ok {
		return e.Number == 1053 || e.Number == 1040 || e.Number == 1213 || e.Number == 1205
	}
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		return strings.HasPrefix(e.Code, "57P") || strings.HasPrefix(e.Code, "080") || strings.HasPrefix(e.Code, "53") || strings.HasPrefix(e.Code, "40")
	}
	return !errors.Is(err, errEnough) && !errors.As(err, new(refusal))
}
