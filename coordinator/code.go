package coordinator

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/function/codestore"
	"github.com/millrace/millrace/internal/network/clusterclient"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// The code of functions is on the coordinators' disks, by its digest; the log has the digests only (docs/decisions/0008-code-on-coordinators.md). A
// version is stored once a majority has its code, so that any quorum has it; the others fetch it from them. What no version names goes after a while.
const (
	// codeUnused is how long code that no version names is kept: whoever has uploaded it is about to deploy it.
	codeUnused = time.Hour
	codeLook   = 10 * time.Second
	codeHold   = 2 * time.Minute
	codeChunk  = 1 << 20
)

// PutCode stores code that has the digest, on this node.
func (c *Coordinator) PutCode(ctx context.Context, digest string, r io.Reader) error {
	if !codestore.Valid(digest) {
		return fault.New(fault.Invalid, "%q is not a SHA-256 in lower-case hexadecimal digits", digest)
	}
	err := c.code.Put(ctx, digest, r)
	switch {
	case errors.Is(err, codestore.ErrDigest):
		return fault.New(fault.Invalid, "%v: the upload is damaged or incomplete; send it again", err)
	case errors.Is(err, codestore.ErrTooLarge):
		return fault.New(fault.Invalid, "%v: remove files that the function does not need", err)
	case errors.Is(err, codestore.ErrFull):
		return fault.New(fault.Conflict, "%v: delete unused functions, or raise code-max-mb (--code-max-mb) on the coordinators", err)
	case errors.Is(err, io.ErrUnexpectedEOF):
		return fault.New(fault.Invalid, "%v: the upload is incomplete; send it again", err)
	}
	return err
}

// OpenCode opens code on this node, which fetches it if it has it not.
func (c *Coordinator) OpenCode(ctx context.Context, digest string) (*os.File, error) {
	if err := c.ensureCode(ctx, digest); err != nil {
		return nil, err
	}
	return c.code.Open(digest)
}

// HoldCode has a majority of the coordinators hold code, this one among them, and returns its size. On the leader.
func (c *Coordinator) HoldCode(ctx context.Context, digest string) (int64, error) {
	ctx, cancel := context.WithTimeout(ctx, codeHold)
	defer cancel()
	if err := c.hold(ctx, digest); err != nil {
		return 0, err
	}
	addrs := map[string]string{}
	c.fsm.View(func(s *state.State) {
		for _, n := range s.Nodes() {
			addrs[n.Id] = n.ClusterAddr
		}
	})
	type answer struct {
		id  string
		err error
	}
	voters, held, asked := 0, 0, 0
	answers := make(chan answer, len(c.raft.Members()))
	wait, stop := context.WithCancel(ctx)
	defer stop()
	for _, m := range c.raft.Members() {
		switch {
		case !m.Voter:
			continue
		case m.ID == c.opts.NodeID:
			held++
		default:
			asked++
			go func() { answers <- answer{m.ID, c.peers.HoldCode(wait, addrs[m.ID], digest)} }() // ends with wait; answers has room for it
		}
		voters++
	}
	var why []error
	for ; asked > 0 && held <= voters/2; asked-- {
		if a := <-answers; a.err == nil {
			held++
		} else {
			why = append(why, fmt.Errorf("%s: %w", a.id, a.err))
		}
	}
	if held <= voters/2 {
		return 0, fault.New(fault.Unavailable, "Only %d of %d coordinators could store the code, but a majority must (%v): try again when more of them answer", held, voters, errors.Join(why...))
	}
	return c.code.Size(digest)
}

// hold has code on this node until a version names it. It may be there since long ago, for a function that was deleted, and about to be removed.
func (c *Coordinator) hold(ctx context.Context, digest string) error {
	if err := c.code.Keep(digest); !errors.Is(err, codestore.ErrNotHere) {
		return err
	}
	return c.ensureCode(ctx, digest)
}

// ensureCode fetches code that is not on this node from the other coordinators.
func (c *Coordinator) ensureCode(ctx context.Context, digest string) error {
	if _, err := c.code.Size(digest); err == nil {
		return nil
	}
	if !codestore.Valid(digest) {
		return fault.New(fault.Invalid, "%q is not a SHA-256 in lower-case hexadecimal digits", digest)
	}
	c.peers.Learn(c.Info())
	err := c.peers.FetchCode(ctx, digest, func(r io.Reader) error { return c.code.Put(ctx, digest, r) })
	if errors.Is(err, clusterclient.ErrNoCode) {
		return fault.New(fault.NotFound, "No coordinator has the code %s: upload it again", digest)
	}
	return err
}

// keepCode has this node's disk hold what the versions name, and nothing else for long.
func (c *Coordinator) keepCode(ctx context.Context) {
	changed, stop := c.watch()
	defer stop()
	var last string
	k := codeKeeper{held: c.raft.LastIndex(), named: map[string]bool{}}
	for {
		failed := c.lookAtCode(ctx, &k)
		if ctx.Err() != nil {
			return
		}
		if failed != nil && failed.Error() != last {
			last = failed.Error()
			c.opts.Logger.Warn("this node lacks the code of some functions; it tries again to fetch the code", "err", failed)
		}
		wait := changed // all it does depends on the functions, which change seldom: one look in a while is enough
		if failed != nil {
			wait = nil
		}
		select {
		case <-ctx.Done():
			return
		case <-wait:
			select {
			case <-ctx.Done():
				return
			case <-time.After(time.Second):
			}
		case <-time.After(codeLook):
		}
	}
}

// codeKeeper is what keepCode knows since the start.
type codeKeeper struct {
	// Until this node has applied what its log held at the start it does not know all versions: known is when it had.
	held  uint64
	known time.Time
	// named are the digests on this disk that a version has named since.
	named map[string]bool
}

// lookAtCode fetches what is missing and removes what is not used.
func (c *Coordinator) lookAtCode(ctx context.Context, k *codeKeeper) error {
	if id, _ := c.raft.Leader(); k.known.IsZero() && id != "" && c.raft.AppliedIndex() >= k.held {
		k.known = time.Now()
	}
	wanted := map[string]bool{}
	c.fsm.View(func(s *state.State) {
		for _, f := range s.Functions() {
			for _, v := range f.Versions {
				if v.Code != nil {
					wanted[v.Code.Digest] = true
				}
			}
		}
	})
	var failed error
	for digest := range wanted {
		if err := c.ensureCode(ctx, digest); err != nil {
			failed = err
		}
	}
	if k.known.IsZero() {
		return failed
	}
	maps.Copy(k.named, wanted)
	return errors.Join(failed, c.code.Blobs(func(digest string, _ int64, age time.Duration) {
		// What no version has named yet has codeUnused from the start on, as if it had just come: a new log may still be on its way, or a backup be restored.
		if wanted[digest] || age <= codeUnused || !k.named[digest] && time.Since(k.known) <= codeUnused {
			return
		}
		if err := c.code.Remove(digest, codeUnused); err != nil {
			c.opts.Logger.Warn("cannot remove unused code", "digest", digest, "err", err)
			return
		}
		delete(k.named, digest)
	}))
}

// FetchCode implements Cluster.
func (s server) FetchCode(r *clusterv1.FetchCodeRequest, stream clusterv1.Cluster_FetchCodeServer) error {
	f, err := s.c.code.Open(r.Digest)
	if err != nil {
		if errors.Is(err, codestore.ErrNotHere) {
			return status.Error(codes.NotFound, err.Error())
		}
		return status.Error(codes.Unavailable, err.Error())
	}
	defer f.Close()
	buf := make([]byte, codeChunk)
	for {
		n, err := f.Read(buf)
		if n > 0 {
			if err := stream.Send(&clusterv1.CodeChunk{Data: buf[:n]}); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return status.Error(codes.Unavailable, err.Error())
		}
	}
}

// HoldCode implements Cluster.
func (s server) HoldCode(ctx context.Context, r *clusterv1.HoldCodeRequest) (*clusterv1.HoldCodeResponse, error) {
	if err := s.c.hold(ctx, r.Digest); err != nil {
		return nil, status.Error(codes.Unavailable, err.Error())
	}
	return &clusterv1.HoldCodeResponse{}, nil
}
