// Package icetest has what tests of the iceberg connector need: a REST catalog that can fail, and
// readers that others wrote.
package icetest

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/apache/iceberg-go"
	"github.com/apache/iceberg-go/catalog"
	"github.com/apache/iceberg-go/catalog/hadoop"
	"github.com/apache/iceberg-go/table"
)

// REST is a REST catalog whose tables are in a folder. It speaks as much of the protocol as the
// connector uses.
type REST struct {
	URL string
	// Folder has the tables, as namespace/table.
	Folder string

	mu   sync.Mutex // guards: all below, and commits
	back *hadoop.Catalog
	// Fault, if set, is asked at each commit. It may change the server's mind before and after the
	// commit takes place.
	Fault func(table string) Fault
}

// Fault is what goes wrong with a commit.
type Fault int

// The faults.
const (
	None Fault = iota
	// Busy answers 503, and nothing has happened.
	Busy
	// BusyAfter answers 503, though the commit has happened.
	BusyAfter
	// Cut closes the connection after the commit.
	Cut
)

// NewREST starts a catalog on this machine, which ends with the test.
func NewREST(t testing.TB) *REST {
	t.Helper()
	r := &REST{Folder: t.TempDir()}
	var err error
	if r.back, err = hadoop.NewCatalog(
		"test", (&url.URL{Scheme: "file", Path: r.Folder}).String(), iceberg.Properties{},
	); err != nil {
		t.Fatal(err)
	}
	s := httptest.NewServer(r)
	t.Cleanup(s.Close)
	r.URL = s.URL
	return r
}

// SetFault changes Fault while the catalog is in use.
func (s *REST) SetFault(f func(table string) Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Fault = f
}

// ServeHTTP answers a request.
func (s *REST) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var parts []string
	for p := range strings.SplitSeq(strings.Trim(strings.TrimPrefix(r.URL.EscapedPath(), "/v1"), "/"), "/") {
		p, err := url.PathUnescape(p)
		if err != nil {
			fail(w, http.StatusBadRequest, err)
			return
		}
		parts = append(parts, p)
	}
	var ns table.Identifier
	if len(parts) > 1 {
		ns = strings.Split(parts[1], "\x1f")
	}
	ctx := r.Context()
	switch {
	case parts[0] == "config":
		answer(w, map[string]any{"defaults": map[string]string{}, "overrides": map[string]string{}})
	case parts[0] == "tables": // a folder cannot be renamed
		fail(w, http.StatusNotFound, errors.New("no such endpoint"))
	case len(parts) == 4 && r.Method == http.MethodDelete:
		if err := s.back.DropTable(ctx, append(ns, parts[3])); err != nil {
			failAs(w, err)
			return
		}
		w.WriteHeader(http.StatusNoContent)
	case len(parts) == 1 && r.Method == http.MethodGet:
		list, err := s.back.ListNamespaces(ctx, nil)
		if err != nil {
			list = nil
		}
		answer(w, map[string]any{"namespaces": append([]table.Identifier{}, list...)})
	case len(parts) == 1:
		var q struct {
			Namespace table.Identifier `json:"namespace"`
		}
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
			fail(w, http.StatusBadRequest, err)
			return
		}
		if err := s.back.CreateNamespace(ctx, q.Namespace, nil); err != nil {
			failAs(w, err)
			return
		}
		answer(w, map[string]any{"namespace": q.Namespace, "properties": map[string]string{}})
	case len(parts) == 2:
		there, err := s.back.CheckNamespaceExists(ctx, ns)
		if err == nil && !there {
			err = catalog.ErrNoSuchNamespace
		}
		if err != nil {
			failAs(w, err)
			return
		}
		answer(w, map[string]any{"namespace": ns, "properties": map[string]string{}})
	case len(parts) == 3 && r.Method == http.MethodPost:
		var q struct {
			Name   string                 `json:"name"`
			Schema *iceberg.Schema        `json:"schema"`
			Spec   *iceberg.PartitionSpec `json:"partition-spec"`
			Props  iceberg.Properties     `json:"properties"`
		}
		if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
			fail(w, http.StatusBadRequest, err)
			return
		}
		tbl, err := s.back.CreateTable(
			ctx, append(ns, q.Name), q.Schema, catalog.WithPartitionSpec(q.Spec), catalog.WithProperties(q.Props),
		)
		s.table(w, tbl, err)
	case len(parts) == 4 && r.Method == http.MethodPost:
		s.commit(w, r, append(ns, parts[3]))
	case len(parts) == 4:
		tbl, err := s.back.LoadTable(ctx, append(ns, parts[3]))
		s.table(w, tbl, err)
	default:
		fail(w, http.StatusNotFound, fmt.Errorf("no endpoint %s %s", r.Method, r.URL))
	}
}

func (s *REST) commit(w http.ResponseWriter, r *http.Request, ident table.Identifier) {
	var q struct {
		Requirements table.Requirements `json:"requirements"`
		Updates      table.Updates      `json:"updates"`
	}
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		fail(w, http.StatusBadRequest, err)
		return
	}
	fault := None
	if s.Fault != nil {
		fault = s.Fault(strings.Join(ident, "."))
	}
	if fault == Busy {
		fail(w, http.StatusServiceUnavailable, errors.New("busy"))
		return
	}
	tbl, err := s.back.LoadTable(r.Context(), ident)
	if err != nil {
		failAs(w, err)
		return
	}
	for _, need := range q.Requirements {
		if err := need.Validate(tbl.Metadata()); err != nil {
			fail(w, http.StatusConflict, err)
			return
		}
	}
	_, _, err = s.back.CommitTable(r.Context(), ident, nil, q.Updates)
	if err == nil {
		tbl, err = s.back.LoadTable(r.Context(), ident)
	}
	switch {
	case err == nil && fault == BusyAfter:
		fail(w, http.StatusServiceUnavailable, errors.New("busy"))
	case err == nil && fault == Cut:
		panic(http.ErrAbortHandler)
	default:
		s.table(w, tbl, err)
	}
}

func (s *REST) table(w http.ResponseWriter, tbl *table.Table, err error) {
	if err != nil {
		failAs(w, err)
		return
	}
	answer(
		w, map[string]any{
			"metadata-location": tbl.MetadataLocation(), "metadata": tbl.Metadata(), "config": map[string]string{},
		},
	)
}

func answer(w http.ResponseWriter, v any) {
	w.Header().Set("Content-Type", "application/json")
	_ = json.NewEncoder(w).Encode(v) // the client may be gone
}

func failAs(w http.ResponseWriter, err error) {
	switch {
	case errors.Is(err, catalog.ErrNoSuchTable), errors.Is(err, catalog.ErrNoSuchNamespace):
		fail(w, http.StatusNotFound, err)
	case errors.Is(
		err, catalog.ErrNamespaceAlreadyExists,
	), errors.Is(err, catalog.ErrTableAlreadyExists), errors.Is(err, table.ErrCommitFailed):
		fail(w, http.StatusConflict, err)
	default:
		fail(w, http.StatusInternalServerError, err)
	}
}

func fail(w http.ResponseWriter, status int, err error) {
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	kind := "RuntimeException"
	if status == http.StatusNotFound {
		if kind = "NoSuchTableException"; errors.Is(err, catalog.ErrNoSuchNamespace) {
			kind = "NoSuchNamespaceException"
		}
	}
	_ = json.NewEncoder(w).Encode(
		map[string]any{"error": map[string]any{"message": err.Error(), "type": kind, "code": status}},
	)
}
