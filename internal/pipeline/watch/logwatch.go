package watch

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/incidents"
	"github.com/millrace/millrace/internal/pipeline/live"
	"github.com/millrace/millrace/internal/pipeline/status"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/wording"
	"github.com/millrace/millrace/internal/verify/contract"
)

// The log of a source that does not run is checked every logCheckEvery. After an error the pause is
// longer, because failed logins can lock an account.
const logCheckEvery, logCheckAfterError = 10 * time.Second, 2 * time.Minute

// logWatch asks the servers of the sources that do not run about their unread log: whether they still
// keep it, and how large it is.
type logWatch struct{ next time.Time }

func (l *logWatch) check(ctx context.Context, o status.Observation, b *live.Board, now time.Time) (failures error) {
	downMS := map[string]int64{}
	b.ChangeHistory(func(h *incidents.History) {
		for _, m := range o.With(api.RoleSource) {
			if !o.Runs(m) {
				downMS[m.Name] = cmp.Or(h.DownMS[m.Name], now.UnixMilli())
			}
		}
		h.DownMS = downMS
	})
	if len(downMS) > 0 && now.Before(l.next) {
		return nil
	}
	var warnings []api.PipelineProblem
	retained := map[string]int64{}
	for name, since := range downMS {
		m, downFor := o.Member(name), now.Sub(time.UnixMilli(since))
		if m.State == stored.Running && (len(o.Reports[name].Problems) == 0 || downFor < logCheckEvery/2) {
			continue // it is starting, and may have no slot yet
		}
		log, err := inspectLog(ctx, m, downFor)
		failures = errors.Join(failures, err)
		if log.isMeasured {
			retained[m.Part] = log.bytes
		}
		for _, f := range log.findings {
			warnings = append(warnings, wording.NewWording(o.Spec, m).WordProblem(api.PipelineProblem{
				Severity: api.SeverityWarning, Code: string(f.Code), Part: m.Part, Message: f.Message,
				Fix: strings.TrimSpace(restartAdvice(o, m) + "\n" + f.Fix),
			}, f.Mentions))
		}
	}
	if o.CutOver { // the source will not run again
		warnings = nil
	}
	l.next = now.Add(logCheckEvery)
	if failures != nil {
		l.next = now.Add(logCheckAfterError)
	}
	b.SetWarnings(live.LogChore, warnings)
	b.SetRetained(retained)
	return failures
}

// restartAdvice says how to make a source read its log again. Resuming helps only a paused or stopped source.
func restartAdvice(o status.Observation, source stored.Member) string {
	if source.State == stored.Running {
		return "Let the source run again: solve its other problems in this status."
	}
	return "Let the source run again: " + o.ResumeCommand()
}

// unreadLog describes the log that a server keeps for a source.
type unreadLog struct {
	findings   []connectors.Finding
	bytes      int64
	isMeasured bool
}

func inspectLog(ctx context.Context, m stored.Member, unreadFor time.Duration) (log unreadLog, err error) {
	ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
	defer cancel()
	err = m.Call(func(p *connectors.Plugin, resolved definition.Settings) (err error) {
		task := p.NewSource()
		if checker, ok := task.(contract.LogChecker); ok {
			log.findings, err = checker.CheckLog(ctx, resolved, unreadFor)
		}
		if meter, ok := task.(contract.LogMeter); ok && err == nil {
			log.bytes, err = meter.RetainedLog(ctx, resolved)
			log.isMeasured = err == nil
		}
		return err
	})
	return log, err
}
