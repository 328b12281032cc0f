// Command ship is the demo's function. It sends each change of an order to a shipping service.
package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"os"

	millrace "github.com/millrace/millrace/sdk/go"
)

func main() {
	millrace.Serve(millrace.Function{Name: "ship", Version: "1.0.0", Concurrency: 16, OnChange: handle})
}

func handle(ctx context.Context, change millrace.RowChange) ([]millrace.RowChange, error) {
	body, err := json.Marshal(map[string]any{"op": change.Op, "order": change.Row})
	if err != nil {
		return nil, err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, os.Getenv("SERVICE"), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	// A crash can repeat a call. The service recognizes the repetition by this key.
	request.Header.Set("Idempotency-Key", change.ID)
	// Each node has its own copy of this program, so the path tells the demo which node calls.
	program, _ := os.Executable()
	request.Header.Set("Program", program)

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return nil, millrace.Retry(err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, millrace.Retry(errors.New("the service answers " + response.Status))
	}
	return nil, nil
}
