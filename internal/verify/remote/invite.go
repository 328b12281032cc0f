package remote

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/network/backoff"
)

const (
	ticketBytes = 16
	// ticketTime bounds the exchange of a ticket, and inviteTime the whole invitation.
	ticketTime, inviteTime = 5 * time.Second, 30 * time.Second
	// A session refuses requests beyond a few at a time, and the signals to tasks need some of them.
	invitesMax, inviteAttempts = 4, 3
)

// invitations has the leader's open invitations.
type invitations struct {
	// tickets maps each ticket to its invitation, and slots each worker to a semaphore.
	tickets, slots sync.Map
}

type invitation struct {
	arrived chan net.Conn
	expired <-chan struct{}
}

// Accept admits invited workers until ctx ends. It then closes the listener.
func (d *Dispatcher) Accept(ctx context.Context, l net.Listener) {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var admitting sync.WaitGroup
	defer admitting.Wait()
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		admitting.Go(func() {
			if !d.invitations.admit(conn) {
				_ = conn.Close()
			}
		})
	}
}

// admit passes a connection to the invitation with its ticket. A ticket is valid once.
func (i *invitations) admit(conn net.Conn) bool {
	_ = conn.SetDeadline(time.Now().Add(ticketTime))
	ticket := make([]byte, hex.EncodedLen(ticketBytes))
	if _, err := io.ReadFull(conn, ticket); err != nil {
		return false
	}
	found, isKnown := i.tickets.LoadAndDelete(string(ticket))
	if !isKnown {
		return false
	}
	_, _ = conn.Write([]byte{'\n'}) // the link notices a failure
	_ = conn.SetDeadline(time.Time{})
	select {
	case found.(invitation).arrived <- conn:
		return true
	case <-found.(invitation).expired:
		return false
	}
}

// invite returns a new connection from a worker.
func (i *invitations) invite(ctx context.Context, cluster Cluster, worker string) (net.Conn, error) {
	var asking sync.WaitGroup
	defer asking.Wait()
	ctx, cancel := context.WithTimeout(ctx, inviteTime)
	defer cancel()
	random := make([]byte, ticketBytes)
	_, _ = rand.Read(random) // never fails
	ticket, arrived, refused := hex.EncodeToString(random), make(chan net.Conn), make(chan error, 1)
	i.tickets.Store(ticket, invitation{arrived: arrived, expired: ctx.Done()})
	defer i.tickets.Delete(ticket)
	asking.Go(func() {
		if err := i.send(ctx, cluster, worker, ticket); err != nil {
			refused <- err
		}
	})
	for tick := time.Tick(watchEvery); cluster.IsUsable(worker); {
		select {
		case conn := <-arrived:
			return conn, nil
		case err := <-refused:
			return nil, err
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-tick:
		}
	}
	return nil, fmt.Errorf("%w: %w", ErrLost, errLeft)
}

func (i *invitations) send(ctx context.Context, cluster Cluster, worker, ticket string) error {
	stored, _ := i.slots.LoadOrStore(worker, make(chan struct{}, invitesMax))
	slots := stored.(chan struct{})
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
	case <-ctx.Done():
		return ctx.Err()
	}
	for attempt := 1; ; attempt++ {
		err := cluster.Invite(ctx, worker, ticket)
		if err == nil || attempt == inviteAttempts || backoff.Sleep(ctx, watchEvery) != nil {
			return err
		}
	}
}

// Present shows a ticket on a worker's new connection, and returns nil if the leader admits it.
func Present(conn net.Conn, ticket string) error {
	_ = conn.SetDeadline(time.Now().Add(ticketTime))
	if _, err := io.WriteString(conn, ticket); err != nil {
		return err
	}
	if _, err := io.ReadFull(conn, make([]byte, 1)); err != nil {
		return fmt.Errorf("the coordinator does not know the job: %w", err)
	}
	return conn.SetDeadline(time.Time{})
}

// Serve runs the worker's side of a job, until the leader closes the link or ctx ends.
func Serve(ctx context.Context, conn net.Conn, log *slog.Logger, setup Setup) {
	// The leader must take the end of the worker for a lost link, and not for the job's result.
	l := newLink(context.WithoutCancel(ctx), conn, log, setup)
	defer l.Close()
	select {
	case <-ctx.Done():
	case <-l.done:
	}
}

var errLeft = errors.New("the worker has lost its lease, or is being drained")
