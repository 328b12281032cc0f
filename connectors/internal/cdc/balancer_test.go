package cdc_test

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// A load balancer keeps the log's connection on the primary, and sends the connections of a reload to a late standby.
func TestBalancerLeadsToStandby(t *testing.T) {
	primary, c := testkit.PostgresInstance(t), newCapture(t)
	defer c.stop()
	c.usePostgres(primary, "reader")
	proxy := connectortest.NewProxy(t, primary.Addr)
	c.set("name", "balanced", "database.user", "reader", "database.password", "secret",
		"database.port", testkit.Server{Addr: proxy.Addr()}.Port())
	c.change(keyedTable, keyedRows, "CREATE TABLE k AS TABLE t", "ALTER TABLE k REPLICA IDENTITY FULL")
	standby, _ := testkit.PostgresStandby(t, primary, "recovery_min_apply_delay = 1h")
	c.change("UPDATE t SET v=0", "UPDATE k SET v=0")
	rows := func() string { return fmt.Sprint(c.tables["t"].content(), c.tables["k"].content()) }
	want := rows()

	proxy.Lead(standby.Addr)
	err := c.task.(connectors.Signaler).Signal(t.Context(), "execute-snapshot", `{"data-collections":["public.[tk]"]}`)
	testkit.Eventually(t, time.Minute, "a refusal of the standby", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if b, failure := c.task.Poll(ctx); failure == nil {
			for _, r := range b.Records {
				c.apply(r)
			}
			b.Release()
		} else if ctx.Err() == nil {
			err = failure
		}
		findings, _ := c.reported.Load("capture")
		said := fmt.Sprint(err, findings)
		if !strings.Contains(said, "is a standby") && !strings.Contains(said, "recovery") {
			return fmt.Errorf("the task says %s", said)
		}
		t.Log(said)
		return nil
	})
	if got := rows(); got != want {
		t.Errorf("the copies have %s, want %s", got, want)
	}
}
