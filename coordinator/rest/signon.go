package rest

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/auth/login"
	"github.com/millrace/millrace/internal/auth/sso"
)

const (
	callbackPath = api.OIDCPath + "/callback"
	logoutPath   = api.OIDCPath + "/logout"

	// Cookies are signed with the cluster's node key, so each node accepts them and none stores sessions.
	sessionCookie   = "millrace-session"
	attemptCookie   = "millrace-login"
	attemptLifetime = 15 * time.Minute

	noSignOn = "This node has no single sign-on: set oidc-issuer"
)

var (
	errWrongLogin = errors.New("wrong login")
	errNoRole     = errors.New("has no role")
)

// withoutRole explains why a user of the provider has no role.
func withoutRole(id sso.Identity) error {
	return fmt.Errorf("%s %w: %s", id.Name, errNoRole, id.Origin)
}

func signOnRoutes() []route {
	return []route{
		{
			method: http.MethodGet, path: api.OIDCPath, handle: describeSignOn, local: true,
			about: "Provider and client for single sign-on.", out: map[int]any{http.StatusOK: api.OIDC{}},
		},
		{
			method: http.MethodGet, path: callbackPath, raw: finishSignOn, local: true, media: "text/html",
			about: "The provider sends browsers here after their login.", out: map[int]any{http.StatusSeeOther: nil},
		},
		{
			method: http.MethodGet, path: logoutPath, raw: signOff, local: true, media: "text/plain",
			about: "Delete the browser's session.", out: map[int]any{http.StatusOK: ""},
		},
	}
}

func describeSignOn(s *Server, _ *http.Request) (int, any, error) {
	p := s.opts.SSO
	if p == nil {
		return 0, nil, fault.New(fault.NotFound, noSignOn)
	}
	return http.StatusOK, api.OIDC{
		Issuer: p.Issuer, ClientID: p.CLIClientID, ClientSecret: p.CLIClientSecret, Scopes: p.Scopes,
		GroupsClaim: p.GroupsClaim,
	}, nil
}

// signedOn authenticates a request by the provider's bearer token or by its session.
func (s *Server) signedOn(r *http.Request) (id sso.Identity, err error) {
	kind, token, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	switch {
	case s.opts.SSO == nil:
	case strings.EqualFold(kind, "bearer") && sso.IsToken(token):
		id, err = s.opts.SSO.Verify(r.Context(), strings.TrimSpace(token))
		if err != nil && !errors.Is(err, sso.ErrUnavailable) {
			err = fmt.Errorf("%w: %w", errWrongLogin, err)
		}
		return id, err
	case kind == "" && s.readCookie(r, sessionCookie, &id):
		return id, nil
	}
	return sso.Identity{}, errWrongLogin
}

// challenge answers a request without a valid login.
func (s *Server) challenge(w http.ResponseWriter, r *http.Request, cause error) {
	// These are the words of Kafka Connect's BasicAuthSecurityRestExtension.
	message, challenges := "User cannot access the resource.", []string{`Basic realm="millrace", charset="UTF-8"`}
	switch {
	case s.opts.SSO == nil:
	case r.URL.Query().Get("login") == "file":
		deleteCookie(w, sessionCookie)
	case wantsPage(r):
		s.beginSignOn(w, r)
		return
	case len(r.CookiesNamed(sessionCookie)) > 0: // a basic challenge would open the browser's password dialog
		message, challenges = "Your session has ended. Reload the page to log in.", []string{api.BearerChallenge}
	default:
		message, challenges = message+" Cause: "+cause.Error(), append(challenges, api.BearerChallenge)
	}
	w.Header()["Www-Authenticate"] = challenges
	write(w, http.StatusUnauthorized, text{"text/plain", message})
}

func (s *Server) callbackURL(r *http.Request) string {
	return cmp.Or(s.opts.SSO.RedirectURL, s.scheme+"://"+r.Host+callbackPath)
}

func (s *Server) beginSignOn(w http.ResponseWriter, r *http.Request) {
	page, attempt, err := s.opts.SSO.Begin(r.Context(), s.callbackURL(r))
	if err == nil && s.cookieKey(attemptCookie) == nil {
		err = errors.New("the cluster is starting")
	}
	if err != nil {
		fail(w, http.StatusServiceUnavailable,
			fmt.Sprintf("Single sign-on failed: %v. For a user of the login file, open /ui/?login=file", err))
		return
	}
	s.setCookie(w, r, attemptCookie, attempt, attemptLifetime)
	http.Redirect(w, r, page, http.StatusSeeOther)
}

func finishSignOn(s *Server, w http.ResponseWriter, r *http.Request) {
	if s.opts.SSO == nil {
		fail(w, http.StatusNotFound, noSignOn)
		return
	}
	var attempt sso.Attempt
	if !s.readCookie(r, attemptCookie, &attempt) {
		fail(w, http.StatusBadRequest, "The login has expired, or began under another host name; open the console again")
		return
	}
	id, err := s.opts.SSO.Finish(r.Context(), attempt, r.URL.Query())
	if id.Groups, _ = s.opts.Logins.Groups(id.Groups); err == nil && len(id.Groups) == 0 {
		err = withoutRole(id)
	}
	if err != nil {
		s.seen.refused(s.opts.Logger, r, id.Name, "single sign-on failed")
		fail(w, http.StatusForbidden, "Single sign-on failed: "+err.Error())
		return
	}
	deleteCookie(w, attemptCookie)
	s.setCookie(w, r, sessionCookie, id, s.opts.SSO.Session)
	w.Header().Set("Location", "../../../ui/") // a proxy may have put a path before ours
	w.WriteHeader(http.StatusSeeOther)
}

func signOff(_ *Server, w http.ResponseWriter, _ *http.Request) {
	deleteCookie(w, sessionCookie)
	write(w, http.StatusOK, text{"text/plain", "You are logged out of Millrace, but not of your provider.\n"})
}

// expiring is the content of a cookie.
type expiring struct {
	Value any       `json:"value"`
	Until time.Time `json:"until"`
}

// cookieKey returns a key for one kind of cookie, so that none passes as another kind or as a voucher.
func (s *Server) cookieKey(name string) []byte {
	key := s.nodeKey()
	if len(key) == 0 {
		return nil
	}
	return slices.Concat([]byte(name), key)
}

func (s *Server) setCookie(w http.ResponseWriter, r *http.Request, name string, value any, lifetime time.Duration) {
	w.Header().Set("Cache-Control", "no-store")
	http.SetCookie(w, &http.Cookie{
		Name: name, Value: login.Seal(s.cookieKey(name), expiring{value, time.Now().Add(lifetime)}), Path: "/",
		HttpOnly: true, SameSite: http.SameSiteLaxMode, Secure: strings.HasPrefix(s.callbackURL(r), "https:"),
	})
}

// readCookie decodes a cookie into value, and reports whether it is valid.
func (s *Server) readCookie(r *http.Request, name string, value any) bool {
	content := expiring{Value: value}
	cookie, err := r.Cookie(name)
	return err == nil && login.Unseal(s.cookieKey(name), cookie.Value, &content) && time.Now().Before(content.Until)
}

func deleteCookie(w http.ResponseWriter, name string) {
	http.SetCookie(w, &http.Cookie{Name: name, Path: "/", MaxAge: -1})
}
