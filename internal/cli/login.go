package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/auth/login"
)

func newLoginCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use: "login", Short: "Create entries for the nodes' login file (rest-logins)",
		Long: "Create entries for the login file of the setting rest-logins, which lists the users and\ntokens of the REST API. Entries contain only hashes.\n\n  printf %s \"$PASSWORD\" | millrace login user alice --role admin >> logins\n  millrace login token ci --role read >> logins    # prints the token to standard error",
	}
	var role string
	user := &cobra.Command{
		Use: "user NAME", Short: "Read a password from standard input, and print the user's entry", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			b, err := io.ReadAll(cmd.InOrStdin())
			if err != nil {
				return err
			}
			line, err := login.UserLine(args[0], role, strings.TrimRight(string(b), "\r\n"))
			return printLine(cmd, line, err)
		},
	}
	token := &cobra.Command{
		Use: "token NAME", Short: "Create a token: print it to standard error, and its entry to standard output", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			token, line, err := login.TokenLine(args[0], role)
			if err == nil {
				fmt.Fprintln(cmd.ErrOrStderr(), token)
			}
			return printLine(cmd, line, err)
		},
	}
	for _, sub := range []*cobra.Command{user, token} {
		sub.Flags().StringVar(&role, "role", "read", "Role of the login: read, records (also see records), "+
			"operate (restart, pause, resume) or admin. operate:shop,crm-* limits a role to these names.")
		cmd.AddCommand(sub)
	}
	return cmd
}

func printLine(cmd *cobra.Command, line string, err error) error {
	if err != nil {
		return fault.New(fault.Invalid, "%v", err)
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), line)
	return err
}
