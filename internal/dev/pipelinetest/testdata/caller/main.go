// Command caller is a function that calls the URL in SERVICE for each change.
package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"strconv"

	millrace "github.com/millrace/millrace/sdk/go"
)

var client = http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 16}}

func handle(_ context.Context, c millrace.RowChange) ([]millrace.RowChange, error) {
	if !c.Sample {
		response, err := client.Get(fmt.Sprintf("%s/%v/%v/%d/%d/%s",
			os.Getenv("SERVICE"), c.Row["id"], c.Row["v"], os.Getpid(), os.Getppid(), os.Getenv("VERSION")))
		if err != nil {
			return nil, millrace.Retry(err)
		}
		_ = response.Body.Close()
	}
	return []millrace.RowChange{c}, nil
}

func main() {
	fmt.Println("child of", os.Getppid())
	concurrency, _ := strconv.Atoi(os.Getenv("CONCURRENCY"))
	millrace.Serve(millrace.Function{Name: "caller", OnChange: handle, Concurrency: concurrency})
}
