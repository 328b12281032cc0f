package pipelinetest

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestMovedHashRunsOnce(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	const hash = `{mapping: 'row.change("card", sha256(row.card))'}`
	r := newReplayRun(t, "mariadb")
	history := r.addHistory("steps: []")
	r.applyWith("tables: [orders], steps: [" + hash + "]")
	r.pauseConnectors("p.dw.")
	r.write("INSERT INTO orders VALUES (2, 'waits', 'secret1')", "UPDATE orders SET card = 'secret2' WHERE id = 2")
	r.awaitInKafka("source", hashed("secret2"))
	r.text = strings.Replace(r.text, hash, "", 1)
	expectTexts(t, r.planFor("steps: []}", "steps: ["+hash+"]}"), "become NULL")
	r.edit("steps: []}", "steps: ["+hash+"]}")
	r.resume()
	dump := dumpOf(t, history, "orders")
	requireMasked(t, "history", dump, hashed("secret2"))
	for _, value := range []string{"secret1", "secret2"} {
		if strings.Contains(dump, hashed(hashed(value))) {
			t.Errorf("%s is hashed twice: %s", value, dump)
		}
	}
}
