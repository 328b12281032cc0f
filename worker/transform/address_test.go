package transform

import (
	"crypto/tls"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"github.com/millrace/millrace/internal/auth/tlsfile"
	"github.com/millrace/millrace/internal/dev/testkit/pki"
	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// Instances spread over the addresses of a function, speak TLS both ways, and go on at another address when theirs goes away or never was.
func TestAddresses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ca, err := pki.New(dir, "ca")
	if err != nil {
		t.Fatal(err)
	}
	serverCert, serverKey, err := ca.Issue(dir, "server", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.Issue(dir, "worker", "worker")
	if err != nil {
		t.Fatal(err)
	}
	server, err := tlsfile.Load(tlsfile.Files{Cert: serverCert, Key: serverKey, CA: ca.File}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	var calls [2]atomic.Int64
	var servers [2]*grpc.Server
	o := options(t, "")
	o.Command, o.Env, o.StartTimeout = nil, nil, 10*time.Second
	for i := range servers {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		servers[i] = grpc.NewServer(grpc.Creds(credentials.NewTLS(server.Server(tls.RequireAndVerifyClientCert, "h2"))))
		transformv1.RegisterTransformServer(servers[i], sound{answer: func(r *transformv1.BatchResult) *transformv1.BatchResult {
			calls[i].Add(1)
			return r
		}})
		go func() { _ = servers[i].Serve(l) }()
		t.Cleanup(servers[i].Stop)
		o.Addresses = append(o.Addresses, l.Addr().String())
	}
	nobody, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	o.Addresses = append(o.Addresses, nobody.Addr().String())
	_ = nobody.Close()

	if _, err := Open(t.Context(), o); err == nil {
		t.Error("a function with TLS was spoken to without")
	}
	if o.TLS, err = tlsfile.Load(tlsfile.Files{Cert: cert, Key: key, CA: ca.File}, o.Logger); err != nil {
		t.Fatal(err)
	}
	var open []*Function
	for range 6 {
		f, err := Open(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = f.Close() })
		open = append(open, f)
	}
	apply := func() {
		t.Helper()
		for _, f := range open {
			if out, err := f.Apply(t.Context(), records("a")); err != nil || len(out) != 1 {
				t.Error(out, err)
			}
		}
	}
	apply()
	if a, b := calls[0].Load(), calls[1].Load(); a < 1 || b < 1 || a+b != 6 {
		t.Errorf("%d calls at one address and %d at the other", a, b)
	}
	servers[0].Stop()
	before := calls[1].Load()
	apply()
	if n := calls[1].Load() - before; n != 6 {
		t.Errorf("%d of 6 calls at the address that is left", n)
	}
}
