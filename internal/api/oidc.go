package api

// OIDCPath is the route that returns OIDC.
const OIDCPath = Prefix + "/oidc"

// OIDC tells the command line where to log in.
type OIDC struct {
	Issuer   string   `json:"issuer"`
	ClientID string   `json:"client_id"`
	Scopes   []string `json:"scopes,omitempty"`
}

// BearerChallenge is the WWW-Authenticate header of nodes with single sign-on.
const BearerChallenge = `Bearer realm="millrace"`
