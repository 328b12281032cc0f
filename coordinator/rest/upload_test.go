package rest

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestOversizedBodyNeverReachesHandler(t *testing.T) {
	t.Parallel()
	const limit = maxBody + 10
	s := &Server{opts: Options{Data: t.TempDir()}}
	for _, c := range []struct{ size, declared int }{
		{limit, limit}, {limit, -1}, {limit + 1, limit + 1}, {limit + 1, -1},
	} {
		r := httptest.NewRequest(http.MethodPost, "/", strings.NewReader(strings.Repeat("a", c.size)))
		r.ContentLength = int64(c.declared)
		release, err := s.limitBody(httptest.NewRecorder(), r, &route{maxBody: limit})
		if _, refused := errors.AsType[*http.MaxBytesError](err); refused != (c.size > limit) {
			t.Fatalf("%+v: %v", c, err)
		}
		if err == nil {
			if n, err := io.Copy(io.Discard, r.Body); n != limit || err != nil {
				t.Errorf("%+v: read %d bytes, %v", c, n, err)
			}
			release()
		}
	}
}
