package watch

import (
	"testing"
	"time"

	"github.com/millrace/millrace/internal/pipeline/incidents"
	"github.com/millrace/millrace/internal/pipeline/live"
)

func TestJoinedIncidentOfSavedRowsHasTheTotal(t *testing.T) {
	t.Parallel()
	var h incidents.History
	now := time.Now()
	for i, c := range []struct{ table, want string }{{"shop.orders", "one table"}, {"shop.users", "total"}} {
		e := live.SavedEntry{Table: c.table, Target: "copy"}
		noteSaved(&h, e, "one table", "total", now.Add(time.Duration(i)*time.Second))
		if len(h.Incidents) != 1 || h.Incidents[0].Message != c.want {
			t.Errorf("after table %s the incidents are %+v, want one with the message %q", c.table, h.Incidents, c.want)
		}
	}
}
