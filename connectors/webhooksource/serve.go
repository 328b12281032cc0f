package webhooksource

import (
	"bytes"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
)

// ServeHTTP takes one request.
func (s *source) ServeHTTP(w http.ResponseWriter, q *http.Request) {
	switch {
	case q.URL.Path != s.set.path:
		http.Error(w, "nothing exists at this path", http.StatusNotFound)
	case q.Method == http.MethodGet || q.Method == http.MethodHead:
		_, _ = io.WriteString(w, "ready\n")
	case !slices.Contains(methods, q.Method):
		w.Header().Set("Allow", "POST, PUT, GET, HEAD")
		http.Error(w, "use POST or PUT to send records", http.StatusMethodNotAllowed)
	default:
		s.serve(w, q)
	}
}

// refuse answers with what the sender should know. again: it may try the same later.
func (s *source) refuse(w http.ResponseWriter, status int, why string, again bool) {
	s.refused.Add(1)
	if again {
		w.Header().Set("Retry-After", "1")
	}
	http.Error(w, why, status)
}

func (s *source) tooLarge(w http.ResponseWriter) {
	why := fmt.Sprintf("the body is larger than %d bytes (%s)", s.set.requestMax, RequestMax)
	s.refuse(w, http.StatusRequestEntityTooLarge, why, false)
}

func (s *source) serve(w http.ResponseWriter, q *http.Request) {
	if !s.known(q) {
		w.Header().Set("WWW-Authenticate", map[string]string{"basic": `Basic realm="webhook"`, "bearer": "Bearer"}[s.set.auth])
		s.refuse(w, http.StatusUnauthorized, "the login is missing or wrong", false)
		return
	}
	if s.mustWait != nil && s.mustWait() {
		s.refuse(w, http.StatusServiceUnavailable, "the pipeline takes no records now; none was written", true)
		return
	}
	size := q.ContentLength
	if size < 0 {
		size = s.set.requestMax
	}
	if size > s.set.requestMax {
		s.tooLarge(w)
		return
	}
	limit := size
	if q.Header.Get("Content-Encoding") != "" {
		size = s.set.requestMax // so much it may be once it is unpacked
	}
	// I8: a place first, then the body.
	defer s.pending.Add(-1)
	defer s.pendingBytes.Add(-size)
	requests, total := s.pending.Add(1), s.pendingBytes.Add(size)
	if requests > s.set.pendingMax || total > s.set.pendingBytesMax && requests > 1 {
		s.refuse(w, http.StatusTooManyRequests, "too many requests are waiting for their response", true)
		return
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, q.Body, limit))
	if err != nil {
		if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
			s.tooLarge(w)
			return
		}
		s.refuse(w, http.StatusBadRequest, "the body is incomplete", false)
		return
	}
	if s.set.secret != "" {
		if err := s.verify(q.Header, body, time.Now()); err != nil {
			s.refuse(w, http.StatusUnauthorized, "the signature is missing, wrong or too old", false)
			return
		}
	}
	body, err = textOf(body, q.Header, s.set.requestMax)
	if errors.Is(err, errLarge) {
		s.tooLarge(w)
		return
	}
	if err != nil {
		s.refuse(w, http.StatusBadRequest, err.Error(), false)
		return
	}
	h := &hook{done: make(chan struct{})}
	h.records, err = s.recordsOf(body, q)
	if connectors.IsRetriable(err) { // the record may fit after a change of the config
		s.refuse(w, http.StatusServiceUnavailable, err.Error(), true)
		return
	}
	if err != nil {
		s.refuse(w, http.StatusBadRequest, err.Error(), false)
		return
	}
	if len(h.records) == 0 {
		answer(w, 0)
		return
	}
	if key := s.idempotencyKey(q.Header, body); key != "" {
		h.mark = markOf(key)
	}
	s.await(w, q, h)
}

// await hands a request on and answers when it is durable (I2).
func (s *source) await(w http.ResponseWriter, q *http.Request, h *hook) {
	t := time.NewTimer(s.set.ack)
	defer t.Stop()
	why := "Kafka did not store the records in time"
	select {
	case s.in <- h: // there is room for all that may be pending, but for what was given up and not looked at yet
		select {
		case <-h.done:
			s.accepted.Add(1)
			answer(w, len(h.records))
			return
		case <-t.C:
		case <-q.Context().Done():
		case <-s.closing:
			why = "the task is stopping"
		}
	default:
	}
	if h.state.CompareAndSwap(hookWaits, hookGone) {
		h.records = nil // I8: it stays in s.in until somebody polls, and no longer counts as pending
		why += "; no record was written"
	} else {
		why += "; the records may still be written"
	}
	s.refuse(w, http.StatusServiceUnavailable, why, true)
}

func answer(w http.ResponseWriter, records int) {
	w.Header().Set("Content-Type", "application/json")
	fmt.Fprintf(w, "{\"records\":%d}\n", records)
}

// known reports whether the sender has logged in as it must.
func (s *source) known(q *http.Request) bool {
	same := func(a, b string) bool { return subtle.ConstantTimeCompare([]byte(a), []byte(b)) == 1 }
	switch s.set.auth {
	case "basic":
		user, password, ok := q.BasicAuth()
		good := same(user, s.set.user)
		return same(password, s.set.password) && good && ok
	case "bearer":
		kind, token, _ := strings.Cut(q.Header.Get("Authorization"), " ")
		return strings.EqualFold(kind, "bearer") && same(token, s.set.bearer)
	}
	return true
}

// split takes a body apart, each record on one line.
func split(body []byte, format string) ([]json.RawMessage, error) {
	var flat bytes.Buffer
	if format == formatLines {
		var out []json.RawMessage
		n := 0
		for line := range bytes.Lines(body) {
			n++
			if line = bytes.TrimSpace(line); len(line) == 0 {
				continue
			}
			if !json.Valid(line) {
				return nil, fmt.Errorf("line %d is not JSON", n)
			}
			out = append(out, line)
		}
		return out, nil
	}
	if err := json.Compact(&flat, body); err != nil {
		return nil, err
	}
	if format == formatSingle {
		return []json.RawMessage{flat.Bytes()}, nil
	}
	var out []json.RawMessage
	if err := json.Unmarshal(flat.Bytes(), &out); err != nil {
		return nil, errors.New("the body is not a list")
	}
	return out, nil
}

// decode is a record as transforms see it.
func decode(item json.RawMessage) (any, error) {
	d := json.NewDecoder(bytes.NewReader(item))
	d.UseNumber()
	var v any
	err := d.Decode(&v)
	return v, err
}
