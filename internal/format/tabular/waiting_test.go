package tabular

import (
	"log/slog"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

func TestCorrectedDeliveryEndsTheWait(t *testing.T) {
	t.Parallel()
	f := newFolder(t)
	for _, value := range []string{"1.200", "1200"} {
		f.write("a.csv", "id;v\n1;"+value+"\n")
		f.restart("table.key=id", "table.complete=newest")
		f.sync()
		if cause := f.task.waiter.cause; cause != "" {
			t.Errorf("after %s, the status still says: %s", value, cause)
		}
	}
}

func TestDeferredRequestIsAFinding(t *testing.T) {
	t.Parallel()
	var tc connectors.SourceContext
	var found []connectors.Finding
	tc.Config, tc.Logger = configOf("table.name=t"), slog.New(slog.DiscardHandler)
	tc.Findings = func(_ string, list []connectors.Finding) { found = list }
	task := newTask(t, tc.Config)
	if err := task.prepare(tc); err != nil {
		t.Fatal(err)
	}
	err := task.checkSent(&record.Record{Value: []byte(`{"d":"03/04/2024"}`)})
	if task.deferrals.expire(tc.TaskContext, time.Now()); len(found) != 1 {
		t.Fatalf("the error %v gives the findings %v", err, found)
	}
	if task.deferrals.expire(tc.TaskContext, time.Now().Add(2*deferralTime)); len(found) != 0 {
		t.Errorf("the finding stays: %v", found)
	}
}
