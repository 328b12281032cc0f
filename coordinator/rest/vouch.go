package rest

import (
	"encoding/base64"
	"net/http"
	"strings"

	"github.com/millrace/millrace/internal/auth/login"
)

// user is the context's key for who sent a request, as a login.Voucher.
type user struct{}

// who returns whom a request is of: the user who logs in, or the one whom another node vouches for. Without logins
// that is nobody.
func (s *Server) who(r *http.Request) (login.Voucher, error) {
	v := login.Voucher{Node: s.opts.NodeID, Address: remote(r)}
	if header := r.Header.Get(login.VoucherHeader); header != "" {
		return login.CheckVoucher(s.nodeKey(), header, r.Method, r.RequestURI, s.opts.Self)
	}
	if s.opts.Logins == nil {
		return v, nil
	}
	name, grant, err := s.opts.Logins.Who(r.Context(), r.Header.Get("Authorization"))
	if name != "" || err != nil {
		v.User, v.Rights = name, login.Rights{grant}
		return v, err
	}
	id, err := s.signedOn(r)
	_, rights := s.opts.Logins.Groups(id.Groups)
	v.User, v.Rights = id.Name, rights
	if len(rights) == 0 && id.Origin != "" {
		err = withoutRole(id)
	}
	return v, err
}

func (s *Server) nodeKey() []byte {
	if s.opts.NodeKey == nil {
		return nil
	}
	return s.opts.NodeKey()
}

// canVouch reports whether requests can be passed on: where there are logins, nodes need their key for it, which a new
// cluster has a moment after it has a leader.
func (s *Server) canVouch() bool {
	return s.opts.Logins == nil || s.nodeKey() != nil
}

// vouch makes a request to the node at an address one on behalf of who sent r. The user's login does not go along: the
// address may be anybody's.
func (s *Server) vouch(r, out *http.Request, addr string) {
	out.Header.Del("Authorization")
	out.Header.Del("Cookie")
	out.Header.Del(login.VoucherHeader)
	if key := s.nodeKey(); key != nil {
		v, _ := r.Context().Value(user{}).(login.Voucher)
		v.To, v.Method, v.Target = addr, out.Method, login.TargetOf(out.URL.RequestURI())
		out.Header.Set(login.VoucherHeader, v.Sign(key))
	}
}

// claimed is the name that a login gives, right or wrong.
func claimed(r *http.Request) string {
	kind, value, _ := strings.Cut(r.Header.Get("Authorization"), " ")
	if !strings.EqualFold(kind, "basic") {
		return ""
	}
	b, err := base64.StdEncoding.DecodeString(strings.TrimSpace(value))
	if err != nil {
		return ""
	}
	name, _, _ := strings.Cut(string(b), ":")
	return name
}
