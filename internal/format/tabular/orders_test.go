package tabular

import (
	"testing"

	"github.com/millrace/millrace/internal/verify/contract"
)

func TestOrdersAreServedOnce(t *testing.T) {
	t.Parallel()
	f := newFolder(t)
	order := func() {
		f.events = nil
		const orders = `[{"id":8,"tables":"public[.]t","for":"a","removal":"few"},
			{"id":9,"tables":"absent","for":"a","removal":"few"}]`
		if err := f.task.Signal(t.Context(), contract.OrdersSignal, orders); err != nil {
			t.Fatal(err)
		}
	}
	wantOrder := func(want uint64) {
		t.Helper()
		if got := f.events[len(f.events)-1].Order; got != want {
			t.Errorf("the token has the order %d, want %d", got, want)
		}
	}
	f.write("a.csv", "id,v\n1,x\n")
	f.restart("table.key=id")
	f.sync()
	order()
	f.token -= 10 // the answer to a repeated token precedes the reload
	f.sync()
	wantOrder(0)

	f.restart("table.key=id")
	order()
	expect(t, f.sync(), "described…\nreload-begun a public.t…\nreload update 1|x\ndescribed…")
	wantOrder(9)
	if begun := f.events[2]; begun.Limited != "a" {
		t.Errorf("the reload has no limit: %+v", begun)
	}
	order()
	if got := f.sync(); len(got) > 0 {
		t.Errorf("a repeated order has %q", got)
	}
}
