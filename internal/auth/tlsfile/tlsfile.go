package tlsfile

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Files names PEM files. Cert may be followed by its intermediates, in one file.
type Files struct {
	Cert, Key string
	// CA are the authorities that the other side's certificate must come from; empty: the system's.
	CA string
}

// Set reports whether any file is named.
func (f Files) Set() bool { return f.Cert != "" || f.Key != "" || f.CA != "" }

// Source is what the files hold now. Safe for concurrent use.
type Source struct {
	files   Files
	log     *slog.Logger
	now     atomic.Pointer[material]
	reloads atomic.Uint64
	bad     atomic.Uint64
	// shared is the public key that both sides must show; nil: certificates are checked against CA.
	shared []byte

	mu     sync.Mutex // guards: the rest
	looked time.Time
	stamp  string // of the files that were read last; empty: they could not be
	wrong  string // why the files can't be used; empty: they can
}

type material struct {
	cert *tls.Certificate // nil: none is shown
	pool *x509.CertPool   // nil: the system's
}

// lookEvery bounds how often the files are looked at.
const lookEvery = time.Second

// Load reads the files for the first time; what is wrong with them is an error that names the file.
func Load(f Files, log *slog.Logger) (*Source, error) {
	s := &Source{files: f, log: log, looked: time.Now(), stamp: f.stamp()}
	m, err := f.read()
	if err != nil {
		return nil, err
	}
	s.now.Store(m)
	return s, nil
}

// Reloads counts how often changed files were taken up, and how often they could not be.
func (s *Source) Reloads() (good, bad uint64) { return s.reloads.Load(), s.bad.Load() }

// Expires is when the certificate ends; zero when there is none.
func (s *Source) Expires() time.Time {
	if c := s.current().cert; c != nil && s.shared == nil {
		return c.Leaf.NotAfter
	}
	return time.Time{}
}

func (f Files) read() (*material, error) {
	m := &material{}
	if f.Cert != "" || f.Key != "" {
		c, err := tls.LoadX509KeyPair(f.Cert, f.Key)
		if err != nil {
			return nil, fmt.Errorf("cannot load certificate %s with key %s: %w", f.Cert, f.Key, err)
		}
		m.cert = &c
	}
	if f.CA != "" {
		pem, err := os.ReadFile(f.CA)
		if err != nil {
			return nil, fmt.Errorf("certificate authorities: %w", err)
		}
		m.pool = x509.NewCertPool()
		if !m.pool.AppendCertsFromPEM(pem) {
			return nil, fmt.Errorf("certificate authorities: %s contains no PEM certificate", f.CA)
		}
	}
	return m, nil
}

// stamp changes when a file does. Names are followed: Kubernetes replaces a link.
func (f Files) stamp() string {
	var b strings.Builder
	for _, name := range []string{f.Cert, f.Key, f.CA} {
		if st, err := os.Stat(name); err == nil {
			fmt.Fprintf(&b, "%d %d", st.ModTime().UnixNano(), st.Size())
		}
		b.WriteByte('|')
	}
	return b.String()
}

func (s *Source) current() *material {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.looked) < lookEvery {
		return s.now.Load()
	}
	s.looked = time.Now()
	stamp := s.files.stamp()
	if stamp == s.stamp {
		return s.now.Load()
	}
	m, err := s.files.read()
	if err != nil {
		// Certificate and key are two files, replaced one after the other: the next look may find them whole. It must not go by the stamp, which a right to
		// read them that comes later does not change.
		s.stamp = ""
		if err.Error() != s.wrong {
			s.wrong = err.Error()
			s.bad.Add(1)
			s.log.Warn("cannot use the changed certificates; the previous ones stay in use", "err", err)
		}
		return s.now.Load()
	}
	s.stamp, s.wrong = stamp, ""
	s.reloads.Add(1)
	s.now.Store(m)
	s.log.Info("certificates reloaded", "cert", s.files.Cert, "ca", s.files.CA)
	return m
}

// Server is the configuration of a listener. With any other auth than tls.NoClientCert the clients' certificates are checked against CA.
func (s *Source) Server(auth tls.ClientAuthType, protocols ...string) *tls.Config {
	if s.shared != nil {
		return s.sharing()
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			m := s.current()
			c := &tls.Config{MinVersion: tls.VersionTLS12, ClientAuth: auth, ClientCAs: m.pool, NextProtos: protocols}
			if m.cert == nil {
				return nil, errors.New("no certificate is set")
			}
			c.Certificates = []tls.Certificate{*m.cert}
			return c, nil
		},
	}
}

// Client is the configuration of a connection to be made: it shows the certificate if asked for one, and checks the server's against CA and the host. It
// is made anew for each connection because crypto/tls takes a client's authorities once only.
func (s *Source) Client() *tls.Config {
	if s.shared != nil {
		return s.sharing()
	}
	m := s.current()
	c := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: m.pool}
	if m.cert != nil {
		// Shown whatever authorities the server names: "unknown authority" says more than "no certificate".
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return m.cert, nil }
	}
	return c
}

// DialContext connects to host:port as Client says.
func (s *Source) DialContext(ctx context.Context, network, addr string) (net.Conn, error) {
	d := tls.Dialer{Config: s.Client()}
	return d.DialContext(ctx, network, addr)
}
