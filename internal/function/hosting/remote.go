package hosting

import (
	"context"
	"fmt"
	"net"
	"time"

	"github.com/millrace/millrace/internal/function/fleet"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
	hostingv1 "github.com/millrace/millrace/proto/hosting/v1"
)

// killTime is the time that a host's kernel gets to end a process.
const killTime = 250 * time.Millisecond

// Remote is an instance on another worker. It is safe for concurrent use.
type Remote struct {
	owner   *Owner
	host    *clusterv1.FunctionHost
	control wire
	meter   func(fleet.Sample)

	started, draining, done chan struct{}
	// token and fenced are valid once started is closed, and failure once done is.
	token   string
	fenced  bool
	failure error
}

// startRemote returns when the process answers on the host.
func startRemote(ctx context.Context, o *Owner, host *clusterv1.FunctionHost, spec Spec) (*Remote, error) {
	r := &Remote{
		owner: o, host: host, meter: spec.Meter,
		started: make(chan struct{}), draining: make(chan struct{}), done: make(chan struct{}),
	}
	request := &clusterv1.VouchRequest{Unit: o.Unit, Epoch: o.Epoch, Digest: spec.Version, Host: host.Worker}
	request.Proof = fleet.Proof(o.NodeKey(), request)
	control, err := r.connect(ctx, &hostingv1.Open{Kind: &hostingv1.Open_Start{Start: request}})
	if err != nil {
		return nil, err
	}
	r.control = control
	go func() { // ends with the connection
		r.failure = r.answerReports()
		_ = control.Close()
		close(r.done)
	}()
	select {
	case <-r.started:
		return r, nil
	case <-r.done:
		return nil, r.failure
	case <-ctx.Done():
		_ = control.Close()
		return nil, ctx.Err()
	}
}

func (r *Remote) connect(ctx context.Context, open *hostingv1.Open) (wire, error) {
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	conn, err := r.owner.Dial(ctx, "tcp", r.host.Addr)
	if err != nil {
		return wire{}, err
	}
	w := newWire(conn)
	if _, err = w.Write([]byte{hostingv1.Magic}); err == nil {
		err = w.send(open)
	}
	if err != nil {
		_ = w.Close()
		return wire{}, err
	}
	_ = w.SetDeadline(time.Time{})
	return w, nil
}

// answerReports renews the permit. It returns the failure when the process can begin no more calls.
func (r *Remote) answerReports() error {
	dead, draining := time.Now().Add(peerTimeout), false
	for {
		var report hostingv1.Report
		if err := r.control.receive(&report, dead); err != nil {
			_ = r.control.Close()
			if r.token != "" { // a broken connection does not prove that the host has died
				time.Sleep(time.Until(dead))
			}
			return fmt.Errorf("%w: worker %s does not answer: %w", ErrLost, r.host.Worker, err)
		}
		for _, s := range report.Samples {
			r.meter(fleet.Sample{
				Elapsed: time.Duration(s.ElapsedNs), Bytes: s.Bytes,
				CPU: time.Duration(s.CpuNs), Still: time.Duration(s.ThrottledNs),
			})
		}
		if report.End != hostingv1.End_END_UNSPECIFIED {
			return Mark(fmt.Errorf("on worker %s: %s", r.host.Worker, report.Failure), ends[report.End])
		}
		if report.Token != "" && r.token == "" {
			r.token, r.fenced = report.Token, report.Fenced
			close(r.started)
		}
		if !draining && (report.Draining || r.owner.isDraining(r.host.Worker)) {
			draining = true
			close(r.draining)
		}
		if left := r.owner.Lease(); left > 0 {
			// As for leases, the host's clock may be slower by an eighth.
			if end := time.Now().Add(left + left/8 + killTime); end.After(dead) {
				dead = end
			}
			r.send(&hostingv1.Permit{UntilNs: report.AtNs + int64(left)})
		}
	}
}

func (r *Remote) send(permit *hostingv1.Permit) {
	if r.control.send(permit) != nil {
		_ = r.control.Close()
	}
}

// Dial returns a tunnel to the function's socket, which is closed when the process ends.
func (r *Remote) Dial(ctx context.Context) (net.Conn, error) {
	w, err := r.connect(ctx, &hostingv1.Open{Kind: &hostingv1.Open_Attach{Attach: r.token}})
	if err != nil {
		return nil, err
	}
	go func() { // a write to a frozen host would block for ever
		<-r.done
		_ = w.Close()
	}()
	return w.Conn, nil
}

// Stop kills the process after grace, and waits for Done.
func (r *Remote) Stop(grace time.Duration) {
	r.send(&hostingv1.Permit{StopGraceNs: new(int64(grace))})
	defer time.AfterFunc(grace+peerTimeout, func() { _ = r.control.Close() }).Stop()
	<-r.done
}

// Draining is closed when the caller should finish the open calls and stop the process.
func (r *Remote) Draining() <-chan struct{} { return r.draining }

// Done is closed when the process can begin no more calls.
func (r *Remote) Done() <-chan struct{} { return r.done }

// Failure says how the process has ended. It may match ErrLost or ErrMemoryLimit.
func (r *Remote) Failure() error { return r.failure }

// Addr returns the host's address.
func (r *Remote) Addr() string { return r.host.Addr }

// Worker returns the host's id.
func (r *Remote) Worker() string { return r.host.Worker }

// Fenced reports whether the host hides its private files from the process.
func (r *Remote) Fenced() bool { return r.fenced }
