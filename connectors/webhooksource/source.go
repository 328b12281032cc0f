package webhooksource

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
	"github.com/millrace/millrace/connectors/record"
)

// source is a task.
type source struct {
	set    settings
	log    *slog.Logger
	name   string
	report func(map[string]string)
	check  func(*record.Record) error // may be nil
	// mustWait is SourceContext.MustWait.
	mustWait func() bool

	server  *http.Server
	addr    net.Addr
	served  chan struct{} // closed when the server has ended
	closing chan struct{} // closed when requests must end
	in      chan *hook

	pending, pendingBytes       atomic.Int64
	accepted, refused, repeated atomic.Int64

	mu      sync.Mutex // guards: the rest
	last    position   // after the last batch
	marks   map[string]int64
	waiting map[int64][]*hook // by what they wait for
}

type settings struct {
	topic, path, format, recordKey          string
	headers                                 []string
	decode                                  bool
	auth, user, password, bearer            string
	secret, scheme, signature, timestamp    string
	signatureAge, ack                       time.Duration
	idempotency                             string
	ownKey                                  bool // the scheme says what tells that a request comes again
	window                                  int
	requestMax, pendingMax, pendingBytesMax int64
}

// hook is a request that waits for its answer.
type hook struct {
	records []record.Record
	mark    string // of its idempotency key; empty: none
	// state says who has it: the handler gives up only what is not taken, Poll takes only what is not given up.
	state atomic.Int32
	done  chan struct{} // closed when it is durable
}

const (
	hookWaits int32 = iota
	hookTaken
	hookGone
)

var _ connectors.SourceTask = (*source)(nil)

// Open implements connectors.SourceTask: it listens.
func (s *source) Open(ctx context.Context, tc connectors.SourceContext) error {
	v, problems := spec.Parse(tc.Config)
	if len(problems) > 0 {
		return configdef.AsError(problems)
	}
	s.log, s.report, s.name, s.check = tc.Logger, tc.Report, tc.Connector, tc.Check
	s.mustWait = tc.MustWait
	s.set = settings{
		topic: v.String(Topic), path: v.String(Path), format: v.String(Format), recordKey: v.String(RecordKey), headers: v.List(RecordHeaders), decode: tc.Config["transforms"] != "",
		auth: v.String(AuthType), user: v.String(User), password: v.String(Password), bearer: v.String(Bearer),
		secret: v.String(Secret), signature: v.String(SignatureName), timestamp: v.String(TimestampName), signatureAge: v.Duration(SignatureAge), ack: v.Duration(AckTimeout),
		idempotency: v.String(Idempotency), window: int(v.Int(Window)), requestMax: v.Int(RequestMax), pendingMax: v.Int(PendingMax), pendingBytesMax: v.Int(PendingBytes),
	}
	s.set.scheme = v.String(Scheme)
	if s.set.scheme != schemeHeader { // which have names of their own for all that, unless somebody says otherwise
		if !v.IsSet(SignatureName) {
			s.set.signature = ""
		}
		if s.set.ownKey = !v.IsSet(Idempotency); s.set.ownKey {
			s.set.idempotency = ""
		}
	}
	stored, err := tc.Offset(ctx, partition(s.name))
	if err != nil {
		return fmt.Errorf("cannot read the stored offset: %w", err)
	}
	if s.last, err = decodePosition(stored); err != nil {
		return err
	}
	s.marks, s.waiting = map[string]int64{}, map[int64][]*hook{}
	for _, m := range s.last.Marks {
		s.marks[m] = 0 // durable
	}
	secure, err := tlsOf(v)
	if err != nil {
		return err
	}
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", v.String(Listen))
	if err != nil {
		err = configdef.Errorf("%s: %w", configdef.Ref(Listen), err)
		if errors.Is(err, os.ErrPermission) {
			return err
		}
		return connectors.Retriable(err) // somebody else has the port: an attempt before this one, for a moment
	}
	s.addr = l.Addr()
	if secure != nil {
		l = tls.NewListener(l, secure)
	}
	s.in, s.closing, s.served = make(chan *hook, s.set.pendingMax), make(chan struct{}), make(chan struct{})
	s.server = &http.Server{
		Handler: s, ReadHeaderTimeout: 10 * time.Second, ReadTimeout: 30 * time.Second, IdleTimeout: 2 * time.Minute, MaxHeaderBytes: 64 << 10,
		ErrorLog: slog.NewLogLogger(tc.Logger.Handler(), slog.LevelDebug),
	}
	go func() { // ends with Close
		defer close(s.served)
		_ = s.server.Serve(l) // its error is that it was closed
	}()
	return nil
}

func tlsOf(v configdef.Values) (*tls.Config, error) {
	if v.String(Cert) == "" {
		return nil, nil
	}
	pair, err := tls.LoadX509KeyPair(v.String(Cert), v.String(CertKey))
	if err != nil {
		return nil, configdef.Errorf("%s: %w", configdef.Ref(Cert), err)
	}
	c := &tls.Config{Certificates: []tls.Certificate{pair}, MinVersion: tls.VersionTLS12}
	if v.String(ClientCA) == "" {
		return c, nil
	}
	b, err := os.ReadFile(v.String(ClientCA))
	if err != nil {
		return nil, configdef.Errorf("%s: %w", configdef.Ref(ClientCA), err)
	}
	c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, x509.NewCertPool()
	if !c.ClientCAs.AppendCertsFromPEM(b) {
		return nil, configdef.Errorf("%s: %s contains no PEM certificate", configdef.Ref(ClientCA), v.String(ClientCA))
	}
	return c, nil
}

// batchMax is how many requests one batch holds.
const batchMax = 1000

// Poll implements connectors.SourceTask: it takes the requests that have come.
func (s *source) Poll(ctx context.Context) (*connectors.Batch, error) {
	for {
		var first *hook
		select {
		case first = <-s.in:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
		if b := s.take(first); b != nil {
			return b, nil
		}
	}
}

// take makes a batch of first and of what else is there; nil: it is all gone, or was there before.
func (s *source) take(first *hook) *connectors.Batch {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := &connectors.Batch{}
	next := first
	for n := 0; n < batchMax && next != nil; n++ {
		s.add(b, next)
		select {
		case next = <-s.in:
		default:
			next = nil
		}
	}
	if next != nil { // batchMax was reached
		s.add(b, next)
	}
	if len(b.Records) == 0 {
		return nil
	}
	b.Offset = connectors.Offset{Partition: partition(s.name), Position: s.last.encode()}
	return b
}

// add takes one request into a batch. mu is held.
func (s *source) add(b *connectors.Batch, h *hook) {
	if !h.state.CompareAndSwap(hookWaits, hookTaken) {
		return
	}
	if h.mark != "" {
		if seq, had := s.marks[h.mark]; had {
			s.repeated.Add(1)
			if _, open := s.waiting[seq]; open {
				s.waiting[seq] = append(s.waiting[seq], h) // its first coming is on its way
			} else {
				close(h.done)
			}
			return
		}
	}
	s.last.Seq++
	s.waiting[s.last.Seq] = []*hook{h}
	b.Records = append(b.Records, h.records...)
	if h.mark == "" {
		return
	}
	s.marks[h.mark] = s.last.Seq
	s.last.Marks = append(s.last.Marks, h.mark)
	if over := len(s.last.Marks) - s.set.window; over > 0 {
		for _, m := range s.last.Marks[:over] {
			delete(s.marks, m)
		}
		s.last.Marks = s.last.Marks[over:]
	}
}

// Committed implements connectors.SourceTask: who waits for it has their answer.
func (s *source) Committed(_ context.Context, o connectors.Offset) error {
	p, err := decodePosition(o.Position)
	if err != nil {
		return err
	}
	s.mu.Lock()
	for seq, hooks := range s.waiting {
		if seq <= p.Seq {
			for _, h := range hooks {
				close(h.done)
			}
			delete(s.waiting, seq)
		}
	}
	s.mu.Unlock()
	if s.report != nil {
		s.report(map[string]string{
			"address": s.addr.String(), "accepted": count(&s.accepted), "refused": count(&s.refused), "repeated": count(&s.repeated), "pending": count(&s.pending),
		})
	}
	return nil
}

func count(n *atomic.Int64) string { return strconv.FormatInt(n.Load(), 10) }

// Close implements connectors.SourceTask. Who waits is told to try again.
func (s *source) Close() error {
	if s.server == nil {
		return nil
	}
	close(s.closing)
	wait, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	if s.server.Shutdown(wait) != nil { // somebody sends slowly
		_ = s.server.Close()
	}
	<-s.served
	return nil
}

// markOf is a short hash of an idempotency key.
func markOf(key string) string {
	h := sha256.Sum256([]byte(key))
	return hex.EncodeToString(h[:8])
}

// recordsOf makes the records of a body. Its errors are for the sender.
func (s *source) recordsOf(body []byte, q *http.Request) ([]record.Record, error) {
	if !json.Valid(body) && s.set.format != formatLines {
		return nil, errors.New("the body is not JSON")
	}
	items, err := split(body, s.set.format)
	if err != nil {
		return nil, err
	}
	var headers []record.Header
	for _, name := range s.set.headers {
		if v := q.Header.Values(name); len(v) > 0 {
			headers = append(headers, record.Header{Key: name, Value: []byte(v[0])})
		}
	}
	out := make([]record.Record, len(items))
	for i, item := range items {
		r := &out[i]
		r.Topic, r.Partition, r.Value, r.Headers = s.set.topic, record.AnyPartition, []byte(item), headers
		if s.set.decode {
			if r.Value, err = decode(item); err != nil {
				return nil, err
			}
		}
		if s.check != nil { // else one sender's record would fail the task for all
			if err := s.check(r); err != nil {
				return nil, fmt.Errorf("record %d cannot become a row: %w", i, err)
			}
		}
		if s.set.recordKey == "" {
			continue
		}
		key, err := webclient.Point(item, s.set.recordKey)
		if err != nil {
			return nil, configdef.Errorf("record %d: %w (%s)", i, err, configdef.Ref(RecordKey))
		}
		if text, ok := webclient.Text(key); ok {
			r.Key = text
		}
	}
	return out, nil
}
