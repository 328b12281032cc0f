package postgrescdc

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
	"github.com/millrace/millrace/internal/network/idle"
)

// PostgreSQL logs no DDL, so two goroutines watch the catalog. watchTables takes surveys, reports their findings and
// keeps the publication up to date. adoptSurveys applies the latest survey when the stream has reached it.

const (
	// watchTablesEvery is the pause between two surveys, while there are reasons for them.
	watchTablesEvery = 10 * time.Second
	// watchShare lengthens the pause for large catalogs: surveys take at most one part in so many of the time.
	watchShare = 50
	// watchFailures is the number of failed surveys in a row that becomes a finding.
	watchFailures = 3
)

// publishError is a failure to change the publication. It ends the task unless it is retriable.
type publishError struct{ error }

func (e publishError) Unwrap() error { return e.error }

// stopError is a change of a table that the connector cannot follow. It ends the task.
type stopError struct{ error }

func (e stopError) Unwrap() error { return e.error }

// surveyTimer decides when the watcher takes its next survey.
type surveyTimer struct {
	*stream
	gate     idle.Gate
	loggedIn time.Time
}

// await returns when a survey is due: at s.wake, or after the pause if there is a reason. Meanwhile
// it tests the login, and returns the error of that.
func (t *surveyTimer) await(ctx context.Context, pause time.Duration) error {
	var doubt <-chan struct{}
	for isDue := false; !isDue; doubt, pause = t.doubt, watchTablesEvery {
		select {
		case <-time.After(pause):
			isDue = len(t.doubt) > 0 || t.gate.Needs(time.Now(), strconv.FormatUint(t.described(), 10))
		case <-doubt:
			isDue = true
		case <-t.wake:
			isDue = true
		case <-ctx.Done():
			return ctx.Err()
		}
		if t.probes.loginDoubted.Swap(false) || time.Since(t.loggedIn) >= idle.LoginEvery {
			t.loggedIn = time.Time{} // a refused login is repeated
			if err := t.probes.renew(ctx); err != nil {
				return err
			}
			t.loggedIn = time.Now()
		}
	}
	select {
	case <-t.doubt: // this survey answers it
	default:
	}
	t.gate.Pass(time.Now(), strconv.FormatUint(t.described(), 10))
	return nil
}

// described returns a number that grows with each description of a table.
func (s *stream) described() uint64 {
	if !s.set.TableEvents {
		return 0
	}
	return s.snap.Version()
}

// tableWatcher takes surveys of the catalog, and lets the stream apply them.
type tableWatcher struct {
	*stream
	// surveys holds the latest survey that is not adopted. It has room for one.
	surveys chan *survey
	// checking lets one goroutine at a time take a survey and change the publication.
	checking sync.Mutex
	// reported has the findings of the last survey. checking guards it.
	reported []connectors.Finding
}

// watchTables takes surveys until ctx ends.
func (s *tableWatcher) watchTables(ctx context.Context) error {
	var took time.Duration
	timer := surveyTimer{stream: s.stream, loggedIn: time.Now()}
	for failures := 0; ; {
		var v *survey
		err := timer.await(ctx, max(watchTablesEvery, watchShare*took))
		if err == nil {
			v, err = s.checkTables(ctx, s.set.SnapshotMode != cdc.InitialOnly)
		}
		switch {
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.As(err, new(publishError)) && !connectors.IsRetriable(err):
			return err
		case err != nil:
			s.log.Warn("the connector cannot check its tables", "err", err)
			signal(s.doubt)
			if failures++; failures == watchFailures {
				s.findings(checkWatcher, connectors.Finding{
					Code: connectors.CodeCheckFailed,
					Fix:  "remove the cause; Millrace keeps trying",
				}.WithMessage("Millrace cannot check its tables, and may miss changes of them: %v", err))
			}
			continue
		}
		failures, took = 0, v.took
		s.findings(checkWatcher)
		if v.complete() {
			select {
			case <-s.surveys: // the new one replaces it
			default:
			}
			s.surveys <- v
		}
	}
}

// adoptSurveys applies surveys until ctx ends.
func (s *tableWatcher) adoptSurveys(ctx context.Context) error {
	for {
		select {
		case v := <-s.surveys:
			// After an error, the next survey has the same changes.
			if err := s.adopt(ctx, v); errors.As(err, new(stopError)) {
				return err
			} else if err != nil && ctx.Err() == nil {
				s.log.Warn("the connector cannot apply changes of its tables yet", "err", err)
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// catchUp takes one survey and applies it.
func (s *tableWatcher) catchUp(ctx context.Context) error {
	v, err := s.checkTables(ctx, true)
	if stateOf(err) == stateDuplicate { // another session has published a table since the survey
		v, err = s.checkTables(ctx, true)
	}
	if err != nil || !v.complete() {
		return err
	}
	return s.adopt(ctx, v)
}

// checkTables takes a survey and reports its findings. With publish, it first adds new tables to a publication that the
// connector maintains.
func (s *tableWatcher) checkTables(ctx context.Context, publish bool) (v *survey, err error) {
	s.checking.Lock()
	defer s.checking.Unlock()
	ping := func(ctx context.Context, c *conn) error { return c.exec(ctx, "SELECT 1") }
	if err := s.probes.primary.Ask(ctx, ping); err != nil { // a survey has no time limit
		return nil, err
	}
	err = s.probes.primary.Use(ctx, func(c *conn) (err error) {
		v, err = s.checkTablesOn(ctx, c, publish)
		return err
	})
	return v, err
}

func (s *tableWatcher) checkTablesOn(ctx context.Context, c *conn, publish bool) (*survey, error) {
	v, err := s.takeSurvey(ctx, c)
	if err != nil || !publish || s.set.autocreate != "filtered" || len(v.problems) > 0 {
		return v, err
	}
	info := *v.info
	info.tables = slices.Clone(info.tables)
	s.set.leaveOut(&info, false) // a captured table stays captured, whatever has become of it
	sql, joined, err := s.set.publishing(&info)
	if err == nil && sql == "" {
		return v, nil
	}
	if err == nil && len(joined) > 0 && s.set.ReadsNew() {
		err = s.expect(ctx, joined)
	}
	if err == nil {
		err = s.set.publish(ctx, c, sql)
	}
	if err != nil {
		return nil, publishError{fmt.Errorf("publication %s: %w", s.set.publication, err)}
	}
	after, err := s.takeSurvey(ctx, c)
	if err != nil {
		return nil, err
	}
	// A table that is missing again would count as dropped, and a sync would not wait for its reload.
	for oid, t := range after.tables {
		if old := v.tables[oid]; !t.published && old != nil && (old.published || slices.Contains(joined, old.id())) {
			return nil, connectors.Retriable(
				fmt.Errorf("another session has removed table %s from publication %s", t.id(), s.set.publication))
		}
	}
	return after, nil
}

func (s *tableWatcher) takeSurvey(ctx context.Context, c *conn) (*survey, error) {
	number, began := s.surveyed.Add(1), time.Now()
	var known map[uint32]bool
	if last := s.partitions.Load(); last != nil {
		known = *last
	}
	described := s.described()
	v, err := s.set.survey(ctx, c, known)
	if err != nil {
		return nil, err
	}
	v.number, v.took, v.described = number, time.Since(began), described
	// The stream takes no calls while nobody takes its batches, so the findings come first.
	found := s.set.findings(v)
	if !slices.Equal(found, s.reported) { // the cause may come and go between two probes
		s.reported = slices.Clone(found)
		signal(s.doubt)
	}
	s.findings(checkCapture, found...)
	if err := s.snap.Do(ctx, func() {
		v.expected = s.snap.Expected()
		s.noteNewTables(v, s.set.filter.table)
	}); err != nil {
		return nil, err
	}
	// The log must have the inserts of a table before a poll has it read.
	if v.complete() {
		v.inserts, err = s.set.publishInserts(ctx, c, v.info)
		if err != nil {
			return nil, fmt.Errorf("publication %s: %w", s.set.insertPublication(), err)
		}
	}
	s.polls.update(v)
	return v, nil
}

// expect notes in the offset which tables are about to join, and waits until that is durable. Once the publication has
// them, only this note tells the next task that their rows are still to be read (I2).
func (s *tableWatcher) expect(ctx context.Context, tables []tableID) error {
	for first := true; ; first = false {
		var err error
		if derr := s.snap.Do(ctx, func() {
			for _, id := range tables {
				s.snap.Expect(id)
			}
			if first {
				s.sent = "" // there is news, wherever the stream is
			}
			if !s.inTxn {
				err = s.Flush(ctx, true)
			}
		}); derr != nil || err != nil {
			return errors.Join(derr, err)
		}
		at, err := snapshot.Decode(*s.stored.Load(), literal)
		missing := func(id tableID) bool { r := at.Requests[id.String()]; return r == nil || !r.Expected }
		if err != nil || !slices.ContainsFunc(tables, missing) {
			return err
		}
		select {
		case <-time.After(20 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
