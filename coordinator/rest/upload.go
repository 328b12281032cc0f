package rest

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"os"
)

// limitBody refuses an oversized body before it is in memory. A handler decodes JSON in memory, so a large JSON body
// of unknown length first goes to a file. The caller calls release after the handler.
func (s *Server) limitBody(w http.ResponseWriter, r *http.Request, found *route) (release func(), err error) {
	limit := cmp.Or(found.maxBody, maxBody)
	if r.ContentLength > limit {
		return nil, &http.MaxBytesError{Limit: limit}
	}
	r.Body = http.MaxBytesReader(w, r.Body, limit)
	if r.ContentLength >= 0 || limit <= maxBody || found.takes != "" {
		return func() {}, nil
	}
	file, err := os.CreateTemp(s.opts.Data, "upload-")
	if err != nil {
		return nil, fmt.Errorf("cannot store the request body: %w", err)
	}
	_ = os.Remove(file.Name()) // the open file stays usable, and a crash leaves nothing behind
	size, err := io.Copy(file, r.Body)
	if err != nil {
		_ = file.Close()
		return nil, fmt.Errorf("cannot store the request body: %w", err)
	}
	r.Body = io.NopCloser(io.NewSectionReader(file, 0, size))
	return func() { _ = file.Close() }, nil
}
