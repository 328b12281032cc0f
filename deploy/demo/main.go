// Command demo runs one pipeline on three nodes, and checks each claim that it prints.
// deploy/demo/demo.sh builds it, and runs it in the root of the repository.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"syscall"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit/shop"
)

const (
	initialOrders = 10_000
	// changesPerSecond needs all three nodes: with the function's 16 calls at a time, the instances
	// of one node handle 128 changes a second.
	changesPerSecond = 280
	instancesPerNode = 2
	serviceDelay     = 250 * time.Millisecond
	slowServiceDelay = 3 * time.Second
	// patience limits each wait. It is generous, because the machine may be busy.
	patience = 2 * time.Minute
)

type options struct {
	dir, then string
	seconds   int
	stay      bool
}

// source is the shop: a database or, where no server is available, a file.
type source interface {
	// Write makes about rate changes a second until ctx ends.
	Write(ctx context.Context, rate int) error
	// Changes returns the number of changes that Write has made.
	Changes() int
	// History returns the changes of each order, including the inserts of the initial orders.
	History() map[uint64][]shop.Made
	// endpoints returns the text after "url:" in the pipeline's file, for the shop and its copy.
	endpoints() (from, to string)
	// changeSchema prints and makes a schema change. Write may run meanwhile.
	changeSchema(ctx context.Context) error
	// readRows returns the shop's rows, masked without Millrace, and the rows of the copy.
	readRows(ctx context.Context) (want, got rows, err error)
}

func main() {
	var o options
	flag.StringVar(&o.dir, "dir", ".cache/demo", "directory for data and logs")
	flag.IntVar(&o.seconds, "seconds", 20, "how long the shop changes its orders, at least")
	flag.BoolVar(&o.stay, "stay", false, "keep running after the comparison, until interrupted")
	flag.StringVar(&o.then, "then", "", "shell command to run after the comparison, with CONSOLE_URL set")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, o); err != nil {
		if ctx.Err() != nil {
			err = errors.New("interrupted")
		}
		fmt.Fprintf(os.Stderr, "\ndemo: %v\ndemo: data and logs are in %s\n", err, o.dir)
		os.Exit(1)
	}
}

func run(ctx context.Context, o options) error {
	dir, err := filepath.Abs(o.dir)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	s := &story{dir: dir, service: startService()}
	defer s.service.Close()
	place := "in a file, because no MariaDB or MySQL server is available"
	if db := startServer(ctx, dir); db != nil {
		defer db.stop()
		place = "and their customers in " + db.product
		s.shop, err = newDatabaseShop(ctx, db)
	} else {
		s.shop, err = newFileShop(dir)
	}
	if err != nil {
		return err
	}
	if _, err := fmt.Scanln(new(string)); err != nil { // demo.sh sends a line after the build.
		return errors.New("the build of bin/millrace failed")
	}

	title("A shop has %d orders %s", initialOrders, place)
	s.cluster, err = startCluster(ctx, dir)
	if err != nil {
		return err
	}
	defer s.cluster.Close()
	say("Three Millrace nodes are running. Their console is at %s", s.cluster.consoleURL())
	if err := s.tell(ctx, time.Duration(o.seconds)*time.Second); err != nil {
		return err
	}
	if err := s.linger(ctx, o); ctx.Err() == nil {
		return err
	}
	return nil // Ctrl-C is the normal end of --stay.
}

func title(format string, args ...any) { fmt.Printf("\n== "+format+"\n", args...) }

func say(format string, args ...any) { fmt.Printf("  "+format+"\n", args...) }

// await calls check until it succeeds. When patience runs out, it returns the last error.
func await(ctx context.Context, goal string, check func() error) error {
	for began := time.Now(); ; {
		err := check()
		if err == nil {
			return nil
		}
		if time.Since(began) > patience {
			return fmt.Errorf("waited %v for %s: %w", patience, goal, err)
		}
		if err := sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

func sleep(ctx context.Context, d time.Duration) error {
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-time.After(d):
		return nil
	}
}
