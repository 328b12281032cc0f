package cli

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/auth/sso"
)

func (c *client) login() *cobra.Command {
	return &cobra.Command{
		Use: "login", Short: "Log in with single sign-on; later commands use the stored login", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			a := c.api()
			a.User, a.Token, a.FreshToken = "", "", nil
			var provider api.OIDC
			if err := a.Do(cmd.Context(), http.MethodGet, api.OIDCPath, nil, &provider); err != nil {
				return err
			}
			file, err := sso.File(a.URL)
			if err != nil {
				return err
			}
			err = sso.DeviceLogin(cmd.Context(), provider, file, func(page, code string) {
				say(cmd.ErrOrStderr(), "Open %s and confirm the code %s\n", page, code)
			})
			if err != nil {
				return err
			}
			useStoredLogin(a)
			var me api.Me
			if err := a.Do(cmd.Context(), http.MethodGet, api.Prefix+"/me", nil, &me); err != nil {
				return err
			}
			return c.show(cmd, me, func(w io.Writer) { say(w, "logged in as %s\n", me.User) })
		},
	}
}

func (c *client) logout() *cobra.Command {
	return &cobra.Command{
		Use: "logout", Short: "Delete the stored login of single sign-on", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			file, err := sso.File(c.api().URL)
			if err != nil {
				return err
			}
			if err := os.Remove(file); !errors.Is(err, os.ErrNotExist) {
				return err
			}
			return nil
		},
	}
}

// useStoredLogin makes a client use the result of millrace cluster login, if there is one for its address.
func useStoredLogin(a *api.Client) {
	file, err := sso.File(a.URL)
	if _, missing := os.Stat(file); err == nil && missing == nil {
		a.FreshToken = func(ctx context.Context) (string, error) { return sso.Token(ctx, file) }
	}
}
