// Package mailbox is a mail server for tests: SMTP with TLS and a login, which keeps what it gets.
package mailbox

import (
	"bytes"
	"crypto/tls"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/emersion/go-sasl"
	"github.com/emersion/go-smtp"

	"github.com/millrace/millrace/internal/dev/testkit/pki"
)

// User and Password are the login that the server knows.
const (
	User     = "alerts"
	Password = "s3cret"
)

// Server is a running server. CA is the file with the authority of its certificate, which is of localhost and 127.0.0.1.
type Server struct {
	Addr, CA string
	// Refuse, if set, may refuse a mail by its text: with a *smtp.SMTPError.
	Refuse func(text string) error

	mu    sync.Mutex // guards: mails
	mails []Mail
}

// Mail is one that was taken.
type Mail struct {
	From, Subject, ID, Type, Text string
	To                            []string
}

// Start starts a server that ends with the test. It refuses the recipients that begin with "unknown".
// implicit: connections begin with TLS, instead of STARTTLS.
func Start(t testing.TB, implicit bool) *Server {
	t.Helper()
	dir := t.TempDir()
	ca, err := pki.New(dir, "ca")
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.Issue(dir, "mail", "localhost", "127.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &Server{Addr: l.Addr().String(), CA: ca.File}
	srv := smtp.NewServer(smtp.BackendFunc(func(*smtp.Conn) (smtp.Session, error) { return &session{server: s}, nil }))
	srv.Domain, srv.TLSConfig = "localhost", &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	if implicit {
		l = tls.NewListener(l, srv.TLSConfig)
	}
	done := make(chan struct{})
	go func() { defer close(done); _ = srv.Serve(l) }()
	t.Cleanup(func() { _ = srv.Close(); <-done })
	return s
}

// Mails returns what was taken so far, in order.
func (s *Server) Mails() []Mail {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.mails)
}

type session struct {
	server *Server
	in     bool
	from   string
	to     []string
}

func (s *session) AuthMechanisms() []string { return []string{sasl.Plain} }

func (s *session) Auth(string) (sasl.Server, error) {
	return sasl.NewPlainServer(func(_, user, password string) error {
		if user != User || password != Password {
			return smtp.ErrAuthFailed
		}
		s.in = true
		return nil
	}), nil
}

func (s *session) Mail(from string, _ *smtp.MailOptions) error {
	if !s.in {
		return smtp.ErrAuthRequired
	}
	s.from = from
	return nil
}

func (s *session) Rcpt(to string, _ *smtp.RcptOptions) error {
	refuse := func(code int, status smtp.EnhancedCode, text string) error { // as Postfix words it
		return &smtp.SMTPError{Code: code, EnhancedCode: status, Message: "<" + strings.ToLower(to) + ">: " + text}
	}
	switch {
	case strings.HasPrefix(to, "unknown"):
		return refuse(550, smtp.EnhancedCode{5, 1, 1}, "no such user")
	case strings.HasPrefix(to, "denied"):
		return refuse(554, smtp.EnhancedCode{5, 7, 1}, "Recipient address rejected: Access denied")
	case strings.HasSuffix(to, ".invalid"):
		return refuse(450, smtp.EnhancedCode{4, 1, 2}, "Recipient address rejected: Domain not found")
	}
	s.to = append(s.to, to)
	return nil
}

func (s *session) Data(r io.Reader) error {
	b, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	m, err := mail.ReadMessage(bytes.NewReader(b))
	if err != nil {
		return err
	}
	body := m.Body
	if m.Header.Get("Content-Transfer-Encoding") == "quoted-printable" {
		body = quotedprintable.NewReader(body)
	}
	text, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	if s.server.Refuse != nil {
		if err := s.server.Refuse(string(text)); err != nil {
			return err
		}
	}
	subject, err := new(mime.WordDecoder).DecodeHeader(m.Header.Get("Subject"))
	if err != nil {
		return err
	}
	s.server.mu.Lock()
	defer s.server.mu.Unlock()
	s.server.mails = append(s.server.mails, Mail{From: s.from, To: s.to, Subject: subject, ID: m.Header.Get("Message-ID"), Type: m.Header.Get("Content-Type"), Text: string(bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")))})
	return nil
}

func (s *session) Reset() { s.from, s.to = "", nil }

func (s *session) Logout() error { return nil }
