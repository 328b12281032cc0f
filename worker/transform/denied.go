package transform

import (
	"context"
	"regexp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/worker/pipe"
)

// Landlock's rules name the files that existed when the process started. If a job replaces a lookup file beside the
// node's data directory, only a new process can read it. So a denied file gets one more attempt in a new process.

// denial matches EACCES as Go, Python, Node.js, Java and Rust print it.
var denial = regexp.MustCompile(`(?i)permission denied|AccessDeniedException`)

// denialPause limits the restarts of a function whose denials have another cause.
const denialPause = 10 * time.Second

func hasDenial(out []pipe.Outcome) bool {
	return slices.ContainsFunc(out, func(o pipe.Outcome) bool {
		return o.Action == pipe.Fail && denial.MatchString(o.Reason)
	})
}

// deniedFile reports whether a record failed at a file that a new process may be able to read.
func (f *Function) deniedFile(s *session, out []pipe.Outcome) bool {
	if s.proc == nil || !s.proc.Fenced() || !hasDenial(out) {
		return false
	}
	last := f.deniedAt.Load()
	return last == nil || time.Since(*last) > denialPause
}

// attemptAfterDenial repeats a call in a new process.
func (f *Function) attemptAfterDenial(ctx context.Context, records []kafka.Fetched, width int) (reply, error) {
	f.opts.Logger.Info("restarted a function that could not read a file", "function", f.sessions.latest().name)
	got, err := f.attempt(ctx, records, width, true)
	if hasDenial(got.outcomes) {
		now := time.Now()
		f.deniedAt.Store(&now)
	}
	return got, err
}
