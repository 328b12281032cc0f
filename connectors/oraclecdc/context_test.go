package oraclecdc

import (
	"context"
	"log/slog"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tabular"
)

// The context table is outside the filter, and its row follows the change in a batch of its own.
func TestContextInPipeline(t *testing.T) {
	s := ordersLog(
		redo{code: codeInsert, sql: `insert into "SHOP"."ORDERS"("ID","V") values ('1','a')`},
		redo{code: codeInsert, sql: `insert into "SHOP"."WHO"("NAME") values ('alice')`},
	)
	s.log[1].table = "WHO"
	s.catalog = append(s.catalog, &catalogTable{
		owner: "SHOP", name: "WHO", logged: true, columns: []catalogColumn{{"NAME", "VARCHAR2", 50, -1, -1}},
	})
	config := map[string]string{
		keyHost: "db", keyUser: "cdc", keyService: "ORCL", keyPrefix: "shop", keySleep: "10", keyBatchRows: "1",
		keyTableInclude: "SHOP.ORDERS", connectors.ContextTableKey: "SHOP.WHO", connectors.StreamTopicKey: "stream",
		connectors.TableEventsKey: "true",
	}
	registered, _ := connectors.Lookup("oracle")
	plugin := *registered
	plugin.NewSource = func() connectors.SourceTask {
		return &source{connect: func(context.Context, *settings) (database, error) { return s, nil }}
	}
	task := tabular.Adapt(&plugin, config).NewSource()
	defer task.Close()
	if err := task.Open(t.Context(), connectors.SourceContext{
		Config: config, Logger: slog.New(slog.DiscardHandler),
		Offset: func(context.Context, map[string]any) (map[string]any, error) { return nil, nil },
	}); err != nil {
		t.Fatal(err)
	}
	got := ""
	for within := false; got == "" || within; {
		b, err := task.Poll(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		within = b.Within
		for _, r := range b.Records {
			switch v := r.Value.(type) {
			case *record.ChangeEvent:
				got += v.Table.Name + " in " + v.Source.Transaction() + ";"
			case *connectors.ContextEvent:
				got += string(v.Row[0].B) + " in " + v.Transaction + ";"
			}
		}
	}
	if want := "ORDERS in 1.1@103;alice in 1.1@103;"; got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
}
