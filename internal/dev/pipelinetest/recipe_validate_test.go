package pipelinetest

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

const validatedTables = `CREATE TABLE orders (id int PRIMARY KEY, email varchar(50), total decimal(10,2));
	CREATE TABLE order_lines (id int PRIMARY KEY, order_id int, amount decimal(10,2));
	CREATE TABLE visits (id int PRIMARY KEY)`

// deployPythonText deploys a function with the setting url.
func (n node) deployPythonText(name, text, url string) {
	n.t.Helper()
	sdk, err := filepath.Abs("../../../sdk/python/src")
	check(n.t, err)
	file := filepath.Join(n.t.TempDir(), "main.py")
	check(n.t, os.WriteFile(file, []byte(text), 0o600))
	command := fmt.Sprintf("env PYTHONPATH=%s %s %s", sdk, testkit.PythonWith(n.t, "grpc"), file)
	output(n.t, n.command("function", "deploy", name, "--command", command, "--config", "url="+url,
		"--start-timeout", "2m"))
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
		reports, url := httpInbox(t)
		r.deployPythonText("check-totals", string(regexp.MustCompile("(?s)```python\n(.*?)```").FindSubmatch(page)[1]), url)
		r.write(validatedTables, "INSERT INTO orders VALUES (0, 'loaded@example.com', 1)")
		r.applyGuide("validate.md", "validation")
		var want []string
		r.writeDisturbed(1000, func(id int) string {
			if id%50 != 0 {
				return orderTransaction(id, 30)
			}
			want = append(want, fmt.Sprintf("order %d of ***: total 31.00, lines 30.00", id))
			return orderTransaction(id, 31) + fmt.Sprint("; UPDATE orders SET total = 30 WHERE id = ", id)
		}, "    per:", "    when: op != 'delete'\n    per:")
		r.wait(r.name)
		requireTexts(t, "reports", slices.Compact(slices.Sorted(slices.Values(reports.all()))), want...)
	})
}
