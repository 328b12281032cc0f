package millrace

import (
	"context"
	"errors"
	"io"
	"runtime"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

const (
	// bundleBytes is the size at which a bundle takes no more responses.
	bundleBytes = 1 << 20
	// unsentMax is the number of unsent responses at which finished batches wait.
	unsentMax = 1024
)

// applyStream serves one Apply stream. One goroutine reads and starts its batches, and one sends.
type applyStream struct {
	server *Server
	stream transformv1.Transform_ApplyServer
	lanes  *lanes
	shapes []*transformv1.Change
	// bundles is true if the worker reads them, and batches can finish together.
	bundles bool
	// open counts the requests whose response is not yet in unsent.
	open   sync.WaitGroup
	unsent chan response
	// spare has the memory of batches that have been answered.
	spare sync.Pool
}

type response struct {
	message   *transformv1.ApplyResponse
	mayBundle bool
	// memory, if set, can be reused once the message is encoded.
	memory *batchMemory
}

// Apply implements the contract.
func (s *Server) Apply(stream transformv1.Transform_ApplyServer) error {
	ctx, stop := context.WithCancelCause(stream.Context())
	defer stop(nil)
	a := &applyStream{
		server: s, stream: stream, lanes: newLanes(ctx, s.Function.Concurrency), unsent: make(chan response, unsentMax),
	}
	go func() { // Recv fails when Apply has returned
		if err := a.receiveAll(ctx); !errors.Is(err, io.EOF) {
			stop(err)
			return
		}
		a.open.Wait()
		close(a.unsent)
	}()
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case first, more := <-a.unsent:
			if !more {
				return nil
			}
			if err := a.send(first); err != nil {
				return err
			}
		}
	}
}

func (a *applyStream) receiveAll(ctx context.Context) error {
	for {
		request, err := a.stream.Recv()
		if err != nil {
			return err
		}
		a.start(ctx, request)
		for _, encoded := range request.GetBundle().GetMessages() {
			inner := &transformv1.ApplyRequest{}
			if err := proto.Unmarshal(encoded, inner); err != nil {
				return err
			}
			a.start(ctx, inner)
		}
	}
}

// start ignores the requests of a newer contract.
func (a *applyStream) start(ctx context.Context, request *transformv1.ApplyRequest) {
	switch k := request.Kind.(type) {
	case *transformv1.ApplyRequest_Configure:
		a.open.Wait()
		a.open.Add(1)
		a.configure(ctx, k.Configure)
	case *transformv1.ApplyRequest_Changes:
		a.open.Add(1)
		a.startChanges(ctx, k.Changes)
	case *transformv1.ApplyRequest_Batch:
		a.open.Add(1)
		a.startRecords(ctx, k.Batch)
	}
}

func (a *applyStream) configure(ctx context.Context, c *transformv1.Configure) {
	f := &a.server.Function
	ctx = f.WithConfig(ctx, c.Config)
	a.lanes, a.bundles = newLanes(ctx, f.Concurrency), c.Bundles && f.Concurrency > 1
	if c.Destination {
		a.server = &Server{Function: f.withoutResults()}
	}
	if c.ChangeTimeoutMs > 0 {
		go a.lanes.watch(ctx, time.Duration(c.ChangeTimeoutMs)*time.Millisecond, c.Restarts)
	}
	configured := &transformv1.ApplyResponse_Configured{Configured: a.server.configure(ctx)}
	a.respond(ctx, &transformv1.ApplyResponse{Kind: configured}, nil)
}

func (a *applyStream) respond(ctx context.Context, message *transformv1.ApplyResponse, memory *batchMemory) {
	defer a.open.Done()
	select {
	case a.unsent <- response{message, a.bundles, memory}:
	case <-ctx.Done():
	}
}

// send writes a response, together with others that are ready.
func (a *applyStream) send(r response) error {
	if r.mayBundle {
		runtime.Gosched() // handlers that are about to finish join this bundle
	}
	if !r.mayBundle || len(a.unsent) == 0 {
		defer a.recycle(r.memory)
		return a.stream.Send(r.message)
	}
	bundle := &transformv1.Bundle{}
	for size := 0; ; r = <-a.unsent {
		encoded, err := proto.Marshal(r.message)
		if err != nil {
			return err
		}
		a.recycle(r.memory)
		bundle.Messages = append(bundle.Messages, encoded)
		size += len(encoded)
		if size >= bundleBytes || len(a.unsent) == 0 {
			return a.stream.Send(&transformv1.ApplyResponse{Kind: &transformv1.ApplyResponse_Bundle{Bundle: bundle}})
		}
	}
}

func (a *applyStream) recycle(memory *batchMemory) {
	if memory != nil {
		a.spare.Put(memory)
	}
}
