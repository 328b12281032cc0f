// Package sso logs users in at an OpenID Connect provider: browsers by the code flow with PKCE, the command line by
// the device flow, and programs by bearer tokens. It reports names and groups; package login maps groups to rights.
package sso
