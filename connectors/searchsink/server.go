package searchsink

import (
	"context"
	"encoding/json"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
	"github.com/millrace/millrace/internal/network/backoff"
)

// server reads documents and manages indexes for a task. It retries as the config says, and reports
// the task's progress. It knows nothing of records or tables.
type server struct {
	client *client
	tc     connectors.TaskContext
	v      configdef.Values
}

// request sends body as JSON, unless it is nil. out may be nil.
func (sv *server) request(ctx context.Context, method, path string, body object, out any) (err error) {
	var text []byte
	if body != nil {
		if text, err = json.Marshal(body); err != nil {
			return err
		}
	}
	if out == nil {
		out = &struct{}{}
	}
	defer sv.moved()
	return sv.client.call(ctx, method, path, text, out)
}

// patiently retries a request that fails with a retriable error, up to the configured number of times.
func (sv *server) patiently(ctx context.Context, try func() error) error {
	retry := backoff.Policy{Min: sv.v.Duration(keyBackoff), Max: max(sv.v.Duration(keyBackoff), time.Minute)}
	for n := int64(0); ; n++ {
		err := try()
		if !connectors.IsRetriable(err) || n == sv.v.Int(keyRetries) {
			return err
		}
		sv.tc.Logger.Debug("a request failed; the sink sends it again", "err", err, "attempt", n+1)
		noteRefusal := func() { sv.tc.NoteRefusal(err) }
		if err := webclient.SleepMoving(ctx, retry.Delay(int(n)), noteRefusal); err != nil {
			return err
		}
	}
}

func (sv *server) moved() {
	if sv.tc.Moved != nil {
		sv.tc.Moved()
	}
}
