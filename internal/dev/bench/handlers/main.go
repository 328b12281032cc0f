// Command handlers serves the function of the benchmarks that its argument names: stateless, counting, mask, or the
// URL of a service to call. With a URL, CONCURRENCY sets the calls in flight, COMPUTE adds work to each
// call, COUNT adds keyed state, and PLAIN_LOOP calls the handler without Millrace.
package main

import (
	"cmp"
	"context"
	"crypto/sha512"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"

	millrace "github.com/millrace/millrace/sdk/go"
)

var (
	concurrency, _ = strconv.Atoi(cmp.Or(os.Getenv("CONCURRENCY"), "500"))
	client         = http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: concurrency}}
)

func main() {
	f := millrace.Function{Name: "bench", Version: "1"}
	switch os.Args[1] {
	case "stateless":
		f.OnChange = stateless
	case "mask":
		f.OnChange, f.Deterministic = mask, true
	case "counting":
		f.OnChange, f.State, f.StateKey = counting, true, []string{"customer_id"}
	default:
		f.OnChange, f.Concurrency = callService, concurrency
	}
	if os.Getenv("COMPUTE") != "" {
		f.OnChange = compute
	}
	if os.Getenv("COUNT") != "" {
		f.OnChange, f.State, f.StateKey = callAndCount, true, []string{"customer_id"}
	}
	if os.Getenv("PLAIN_LOOP") != "" {
		panic(plainLoop())
	}
	millrace.Serve(f)
}

// plainLoop calls the service until a call fails.
func plainLoop() error {
	failed := make(chan error)
	for range concurrency {
		go func() { // ends with the process
			var err error
			for err == nil {
				_, err = callService(context.Background(), millrace.RowChange{ID: "1", Row: millrace.Values{}})
			}
			failed <- err
		}()
	}
	return <-failed
}

// compute works for some milliseconds. The service then counts the change.
func compute(ctx context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
	var sum [sha512.Size]byte
	for range 25_000 {
		sum = sha512.Sum512(sum[:])
	}
	return callService(ctx, c)
}

func stateless(_ context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
	c.Row["n"] = 1
	return []millrace.RowChange{c}, nil
}

func mask(_ context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
	c.Row.Replace("note", "***")
	return []millrace.RowChange{c}, nil
}

func counting(_ context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
	var n int
	if _, err := c.State.Get(&n); err != nil {
		return nil, err
	}
	c.Row["n"] = n + 1
	return []millrace.RowChange{c}, c.State.Set(n+1, 0)
}

func callAndCount(ctx context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
	if _, err := callService(ctx, c); err != nil {
		return nil, err
	}
	return counting(ctx, c)
}

func callService(ctx context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
	if c.Sample {
		c.Row["n"] = "1"
		return []millrace.RowChange{c}, nil
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, os.Args[1], strings.NewReader(c.ID))
	if err != nil {
		return nil, err
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	c.Row["n"] = string(body)
	return []millrace.RowChange{c}, err
}
