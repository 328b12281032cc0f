package derive

import (
	"context"
	"fmt"
	"sync"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
)

// SharedRuntime lets the engines of several targets use one process of each function. It is safe for
// concurrent use.
type SharedRuntime struct {
	Runtime Runtime
	// functions has a *sharedFunction for the arguments of each Open.
	functions sync.Map
}

// sharedFunction serves one call at a time, and ends with its last user.
type sharedFunction struct {
	mu sync.Mutex // guards: all below
	Function
	users int
	// failure is kept, so that the targets do not wait for a start's timeout one after the other.
	failure error
}

// Open implements Runtime. Mappings are not shared, because they need no process.
func (r *SharedRuntime) Open(ctx context.Context, keys map[string]string, onlyDeterministic bool) (Function, error) {
	if keys[transform.Mapping] != "" {
		return r.Runtime.Open(ctx, keys, onlyDeterministic)
	}
	known, _ := r.functions.LoadOrStore(fmt.Sprintf("%q %t", keys, onlyDeterministic), &sharedFunction{})
	f := known.(*sharedFunction)
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.failure != nil {
		return nil, f.failure
	}
	if f.users == 0 {
		opened, err := r.Runtime.Open(ctx, keys, onlyDeterministic)
		if ctx.Err() == nil { // the end of one comparison says nothing about the function
			f.failure = err
		}
		if err != nil {
			return nil, err
		}
		f.Function = opened
	}
	f.users++
	return f, nil
}

func (f *sharedFunction) Apply(ctx context.Context, in []api.NodeMessage) ([]api.NodeOutcome, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.Function.Apply(ctx, in)
}

func (f *sharedFunction) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.users--
	if f.users == 0 {
		f.Function.Close()
	}
}
