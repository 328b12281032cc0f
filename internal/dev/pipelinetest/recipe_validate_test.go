package pipelinetest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

const validatedTables = `CREATE TABLE orders (id int PRIMARY KEY, email varchar(50), total decimal(10,2));
	CREATE TABLE order_lines (id int PRIMARY KEY, order_id int, amount decimal(10,2));
	CREATE TABLE visits (id int PRIMARY KEY)`

// deployPythonText deploys a function with the setting url, unless that is empty.
func (n node) deployPythonText(name, text, url string) {
	n.t.Helper()
	var flags []string
	if url != "" {
		flags = []string{"--config", "url=" + url}
	}
	output(n.t, n.pythonDeployment(name, text, flags...))
}

func (n node) pythonDeployment(name, text string, flags ...string) *exec.Cmd {
	n.t.Helper()
	sdk, err := filepath.Abs("../../../sdk/python/src")
	check(n.t, err)
	file := filepath.Join(n.t.TempDir(), "main.py")
	check(n.t, os.WriteFile(file, []byte(text), 0o600))
	command := fmt.Sprintf("env PYTHONPATH=%s %s %s", sdk, testkit.PythonWith(n.t, "grpc"), file)
	args := []string{"function", "deploy", name, "--command", command, "--start-timeout", "2m"}
	return n.command(append(args, flags...)...)
}

// orderTransaction inserts an order with two lines, whose sum is 30.
func orderTransaction(id, total int) string {
	return fmt.Sprintf(`BEGIN; INSERT INTO order_lines VALUES (2 * %[1]d, %[1]d, 10.25);
		INSERT INTO orders VALUES (%[1]d, 'ann@example.com', %[2]d); INSERT INTO visits VALUES (%[1]d);
		INSERT INTO order_lines VALUES (2 * %[1]d + 1, %[1]d, 19.75); COMMIT`, id, total)
}

func TestRecipeValidate(t *testing.T) {
	eachRecipeEngine(t, func(t *testing.T, r *recipeRun) {
		page, err := os.ReadFile("../../../docs/guides/validate.md")
		check(t, err)
		chat, url := httpInbox(t)
		checks := postgresDatabase(t, "")
		r.deployPythonText("check-totals", string(regexp.MustCompile("(?s)```python\n(.*?)```").FindSubmatch(page)[1]), "")
		r.write(validatedTables, "INSERT INTO orders VALUES (0, 'loaded@example.com', 1)")
		r.applyGuide("validate.md", "validation", "postgres://loader:${env:CHECKS_PASSWORD}@postgres.example:5432/checks",
			checks.url(), "slack://hooks.slack.com/services/PATH?", "slack+"+url+"?",
			"{name: chat,", "{name: chat, config: {rate.limit.messages.per.minute: 0},")
		var want []string
		r.writeDisturbed(1000, func(id int) string {
			if id%50 != 0 {
				return orderTransaction(id, 30)
			}
			want = append(want, fmt.Sprintf("Order %d: 31.00, lines 30.00", id))
			return orderTransaction(id, 31) + fmt.Sprint("; UPDATE orders SET total = 30 WHERE id = ", id)
		}, "    per:", "    when: op != 'delete'\n    per:")
		r.wait(r.name)
		slices.Sort(want)
		requireTexts(t, "the table", checks.texts(t, `SELECT format('Order %s: %s, lines %s', order_id, total, amount)
			COLLATE "C" FROM validation_reports WHERE email = '***' ORDER BY 1`), want...)
		messages := regexp.MustCompile(`Order [^"\\]*`).FindAllString(strings.Join(chat.all(), ""), -1)
		requireTexts(t, "the chat", slices.Compact(slices.Sorted(slices.Values(messages))), want...)
		if first := chat.all()[0]; !strings.Contains(first, `validation_reports\nOrder`) {
			t.Errorf("the title is not the table's name: %s", first)
		}

		if out, err := r.command("pipeline", "delete", "validation-reports").CombinedOutput(); err == nil {
			t.Errorf("the reports' pipeline was deleted alone: %s", out)
		}
		output(t, r.command("pipeline", "delete", r.name, "--clean"))
		if list := string(output(t, r.command("pipeline", "list"))); strings.Contains(list, "validation") {
			t.Errorf("after the deletion, the list is\n%s", list)
		}
	})
}
