package rest

import (
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/console"
)

// pageRoutes are the console's files.
func pageRoutes() []route {
	const html = "text/html"
	page := map[int]any{http.StatusOK: ""}
	return append(signOnRoutes(), []route{
		{
			method: http.MethodGet, path: "/ui", raw: consolePage, local: true,
			about: "The web console.", media: html, out: page,
		},
		{
			method: http.MethodGet, path: "/ui/{file}", raw: consoleFile, local: true, about: "A file of the console.",
			media: "*/*", out: page,
		},
	}...)
}

// consolePage sends the page. Its links are relative, so that it works behind a proxy that puts a path before ours:
// without a slash at the end the browser would look for them in the wrong place.
func consolePage(s *Server, w http.ResponseWriter, r *http.Request) {
	if !strings.HasSuffix(r.URL.Path, "/") {
		toConsole(w)
		return
	}
	console.Serve(w, r, "", s.opts.CORS.framers()...)
}

// framers returns the origins that may show the console in a frame: those that may send changes anyway. "*" names
// nobody, because any page could then trick a user into a click.
func (c CORS) framers() []string {
	if !slices.Contains(c.Methods, http.MethodPost) {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(c.Origins), func(origin string) bool { return !plainOrigin.MatchString(origin) })
}

// plainOrigin matches an origin without wildcards, and without characters that have a meaning in a policy.
var plainOrigin = regexp.MustCompile(`^https?://[\w.-]+(:\d+)?$`)

func consoleFile(_ *Server, w http.ResponseWriter, r *http.Request) {
	if !console.Serve(w, r, seg(r, 1)) {
		fail(w, http.StatusNotFound, "HTTP 404 Not Found")
	}
}

func toConsole(w http.ResponseWriter) {
	w.Header().Set("Location", "ui/")
	w.WriteHeader(http.StatusSeeOther)
}

// wantsPage reports whether a browser asks for a page, and no client for JSON.
func wantsPage(r *http.Request) bool {
	return r.Method == http.MethodGet && strings.HasPrefix(r.Header.Get("Accept"), "text/html")
}

// rootOrConsole answers GET / as Kafka Connect does, and leads browsers to the console.
func rootOrConsole(s *Server, w http.ResponseWriter, r *http.Request) {
	if wantsPage(r) {
		toConsole(w)
		return
	}
	status, body, _ := root(s, r) // root has no errors
	write(w, status, body)
}
