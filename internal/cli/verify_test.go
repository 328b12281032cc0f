package cli

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/millrace/millrace/internal/verify"
)

// What can't be compared is told in a line.
func TestVerifyTableRefusals(t *testing.T) {
	const nobody = "mysql://127.0.0.1:1/shop"
	for _, c := range []struct{ args, says string }{
		{"", "--source and --sink"},
		{"--source " + nobody, "--source and --sink"},
		{"--source " + nobody + " --sink " + nobody + " t", "does not answer"},
		{"--source shop --sink " + nobody + " t", "127.0.0.1:1"},
		{"--source oracle://h/d --sink " + nobody + " t", "mariadb, mysql, postgres"},
	} {
		var out, errOut strings.Builder
		code := Main(append(strings.Fields("--url http://127.0.0.1:1 verify table"), strings.Fields(c.args)...), strings.NewReader(""), &out, &errOut)
		if code == 0 || !strings.Contains(errOut.String(), c.says) || strings.Count(errOut.String(), "\n") != 1 {
			t.Errorf("verify table %s: exit code %d, %s; want a line that says %s", c.args, code, errOut.String(), c.says)
		}
	}
}

// A repair that came to its limit is no success: rows behind it were not looked at.
func TestRepairedInPart(t *testing.T) {
	t.Parallel()
	r := &verify.Report{Missing: 1, Differences: []verify.Difference{{Kind: verify.Missing, Repaired: true}}}
	if err := verify.Verdict([]*verify.Report{r}); err == nil || !strings.Contains(err.Error(), "did not finish") {
		t.Errorf("not complete: %v", err)
	}
	if r.Complete = true; verify.Verdict([]*verify.Report{r}) != nil {
		t.Errorf("complete: %v", verify.Verdict([]*verify.Report{r}))
	}
}

// A command's own flag would hide the one of that name that every command takes: --key was a column here, and no way to log in with a certificate.
func TestFlagsHideNone(t *testing.T) {
	t.Parallel()
	root := newRoot()
	var look func(*cobra.Command)
	look = func(c *cobra.Command) {
		c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
			if root.PersistentFlags().Lookup(f.Name) != nil {
				t.Errorf("%s: --%s", c.CommandPath(), f.Name)
			}
		})
		for _, sub := range c.Commands() {
			look(sub)
		}
	}
	look(root)
}
