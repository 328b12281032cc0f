package clusterclient

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

var (
	// ErrNoCode: no coordinator that answers has the code.
	ErrNoCode = errors.New("no coordinator has this code")
	errHangs  = errors.New("the sender has stopped")
)

// FetchCode reads the code that a digest names from a coordinator that has it, and gives it to put. One that has it not, or breaks off, is followed
// by the next: put is called anew. They are asked in an order of chance, so that the workers of a cluster do not all read from one.
func (c *Client) FetchCode(ctx context.Context, digest string, put func(io.Reader) error) error {
	addrs := c.candidates()
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	last := ErrNoCode
	for _, addr := range addrs {
		err := c.fetchFrom(ctx, addr, digest, put)
		switch {
		case err == nil:
			return nil
		case ctx.Err() != nil:
			return ctx.Err()
		case status.Code(err) == codes.NotFound && !errors.Is(last, ErrNoCode):
			// What kept another from giving it says more.
		case status.Code(err) != codes.NotFound:
			last = fmt.Errorf("from %s: %w", addr, err)
		}
	}
	return fmt.Errorf("cannot fetch code %s: %w", digest, last)
}

func (c *Client) fetchFrom(ctx context.Context, addr, digest string, put func(io.Reader) error) error {
	client, err := c.dial(addr)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stream, err := client.FetchCode(ctx, &clusterv1.FetchCodeRequest{Digest: digest})
	if err != nil {
		return err
	}
	// A coordinator whose disk hangs keeps its connections.
	r := &chunks{stream: stream, limit: c.chunkLimit, hangs: func() { cancel(errHangs) }}
	// The first answer tells whether it is there; nothing is put in vain.
	if err := r.next(); err != nil && !errors.Is(err, io.EOF) { //nolint:contextcheck // the stream has it
		return err
	}
	if err := put(r); err != nil {
		return err
	}
	return nil
}

// chunks reads what a stream brings.
type chunks struct {
	stream clusterv1.Cluster_FetchCodeClient
	limit  time.Duration // for each of them
	hangs  func()        // ends the stream
	rest   []byte
	err    error
}

func (r *chunks) next() error {
	limit := time.AfterFunc(r.limit, r.hangs)
	m, err := r.stream.Recv()
	limit.Stop()
	if cause := context.Cause(r.stream.Context()); err != nil && errors.Is(cause, errHangs) {
		err = cause
	}
	r.rest, r.err = m.GetData(), err
	return err
}

func (r *chunks) Read(b []byte) (int, error) {
	for len(r.rest) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		_ = r.next()
	}
	n := copy(b, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// HoldCode asks the coordinator at an address to have code on its disk.
func (c *Client) HoldCode(ctx context.Context, addr, digest string) error {
	client, err := c.dial(addr)
	if err != nil {
		return err
	}
	_, err = client.HoldCode(ctx, &clusterv1.HoldCodeRequest{Digest: digest})
	return err
}
