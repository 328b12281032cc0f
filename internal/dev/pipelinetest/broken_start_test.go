package pipelinetest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit"
)

const (
	hidesPhone = `from millrace import on_change

@on_change(name="mask", deterministic=True)
def handle(change):
    change.replace("phone", lambda _: "hidden")
    return change
`
	lacksModule = "import phone_formats\n" + hidesPhone
	phoneBook   = "CREATE TABLE users (id int PRIMARY KEY, name text, phone text); " +
		"INSERT INTO users VALUES (1, 'Ann', '1'), (2, 'Bob', '2')"
)

func TestStatusSaysWhyAFunctionDoesNotStart(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, n := sourceServer(t, "postgres")(t), startNode(t)
	execute(t, source.db, phoneBook)
	n.deployPythonText("mask", lacksModule, "")
	n.apply(fmt.Sprintf("{pipeline: shop, sources: [{url: %q}], steps: [{function: mask}], targets: [{url: %q}]}",
		source.url(), newTarget(t, "postgres", nil).url))
	n.awaitStatus("shop", "No module named 'phone_formats'", "millrace function logs mask")
	expectTexts(t, string(output(t, n.command("function", "logs", "mask"))), "phone_formats")
}

// The tasks keep the former version, but comparisons cannot run the function until the rollback.
func TestChecksResumeAfterAFailedDeployment(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	source, n := sourceServer(t, "postgres")(t), startNode(t)
	execute(t, source.db, phoneBook)
	n.deployPythonText("mask", hidesPhone, "")
	n.startChecked(source.url(), "[{function: mask}]", newTarget(t, "postgres", nil))
	if out, err := n.pythonDeployment("mask", lacksModule).CombinedOutput(); err == nil {
		t.Fatalf("the deployment has succeeded:\n%s", out)
	}

	// awaitCheck keeps inserting rows, because only changes cause a check.
	awaitCheck := func(what string, holds func(api.RecentCheck) bool) {
		testkit.Eventually(t, time.Minute, what, func() error {
			execute(t, source.db, "INSERT INTO users SELECT max(id) + 1, 'Eve', '3' FROM users")
			status, err := api.NewClient(n.REST).PipelineStatus(t.Context(), "shop")
			if err != nil {
				return err
			}
			if c := status.Tables[0].RecentCheck; c == nil || !holds(*c) {
				return fmt.Errorf("the check is %+v", c)
			}
			return nil
		})
	}
	awaitCheck("a failed check", func(c api.RecentCheck) bool { return strings.Contains(c.LeftToSweep, "phone_formats") })
	for _, flags := range [][]string{nil, {"--except", "users.name"}} {
		out, err := n.pipeline(append([]string{"verify", "shop"}, flags...)...).CombinedOutput()
		text := strings.Join(strings.Fields(string(out)), " ")
		if err == nil || strings.Contains(text, "verify.except") || !strings.Contains(text, "roll the function back") {
			t.Errorf("verify %q ends with %v:\n%s", flags, err, out)
		}
	}

	output(t, n.command("function", "rollback", "mask"))
	rolledBack := time.Now().UnixMilli()
	awaitCheck("a completed check", func(c api.RecentCheck) bool { return c.AsOfUnixMS > rolledBack })
}
