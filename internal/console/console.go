// Package console holds the web console: pages that speak to a node's REST API. Their sources are in web; dist has what
// is built of them (make console), so that a build of Millrace needs no Node.js.
package console

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/hex"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"strings"
	"sync"
)

//go:embed dist web/src/index.html web/src/icon.svg
var built embed.FS

// policy lets the pages load nothing from elsewhere, and no other page show them. It ends with the list of ancestors.
const policy = "default-src 'self'; base-uri 'none'; form-action 'none'; object-src 'none'; frame-ancestors 'self'"

// file is one file of the console, ready to be sent.
type file struct {
	media, etag   string
	plain, packed []byte
}

// files are those of the console by name.
var files = sync.OnceValue(func() map[string]file {
	out := map[string]file{}
	_ = fs.WalkDir(built, ".", func(at string, e fs.DirEntry, _ error) error { // embedded files can be read
		if e.IsDir() {
			return nil
		}
		b, _ := fs.ReadFile(built, at)
		var packed bytes.Buffer
		w, _ := gzip.NewWriterLevel(&packed, gzip.BestCompression)
		_, _ = w.Write(b) // a buffer takes all
		_ = w.Close()
		sum := sha256.Sum256(b)
		out[e.Name()] = file{
			mime.TypeByExtension(path.Ext(at)), `"` + hex.EncodeToString(sum[:8]) + `"`, b, packed.Bytes(),
		}
		return nil
	})
	return out
})

// Serve sends a file of the console; an empty name is its page. It reports whether there is such a file.
// Pages of the origins in framers may show the console in a frame.
func Serve(w http.ResponseWriter, r *http.Request, name string, framers ...string) bool {
	if name == "" {
		name = "index.html"
	}
	f, ok := files()[name]
	if !ok {
		return false
	}
	h := w.Header()
	h.Set("Content-Security-Policy", strings.Join(append([]string{policy}, framers...), " "))
	if len(framers) > 0 {
		h.Del("X-Frame-Options") // it cannot name origins
	}
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cache-Control", "no-cache") // ask each time: after an upgrade the page and its script must fit
	h.Set("Content-Type", f.media)
	h.Set("ETag", f.etag)
	h.Add("Vary", "Accept-Encoding")
	if r.Header.Get("If-None-Match") == f.etag {
		w.WriteHeader(http.StatusNotModified)
		return true
	}
	body := f.plain
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		h.Set("Content-Encoding", "gzip")
		body = f.packed
	}
	_, _ = w.Write(body)
	return true
}
