package systest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// Docs: the manual's Redis connectors, with the node killed on the way: each order is in the last
// stream once, in order.
func TestGuideQueues(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: needs Redis, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	url, addr := testkit.Queue(t, "redis")
	r := redis.NewClient(&redis.Options{Addr: addr})
	defer r.Close()
	in, placed := testkit.UniqueName("orders"), testkit.UniqueName("placed")
	defer r.Del(context.Background(), in, placed)
	broker := embeddedBroker(t)
	f, c := nodes(t, 1, "--brokers", broker)
	for _, g := range guide(t, examples+"Redis", map[string]string{
		"redis://shop.example:6379": url, "redis://warehouse.example:6379": url, `"redis.stream.name": "orders"`: fmt.Sprintf(`"redis.stream.name": %q`, in), `"orders.placed"`: fmt.Sprintf("%q", placed),
	}, "orders-in", "orders-to-warehouse") {
		if g.Config["connector.class"] == "redis-sink" {
			g.Config["redis.offsets.prefix"] = placed // the server is shared
		}
		create(ctx, t, c, g.Name, g.Config)
	}
	running(ctx, t, c)
	var want []string
	place := func(n int) {
		t.Helper()
		for range n {
			order := fmt.Sprintf(`{"id":%d,"customer":"ada","total":12.5}`, len(want))
			want = append(want, order)
			if err := r.XAdd(ctx, &redis.XAddArgs{Stream: in, Values: []any{"key", "ada", "value", order}}).Err(); err != nil {
				t.Fatal(err)
			}
		}
	}
	arrived := func(atLeast int) {
		t.Helper()
		testkit.Eventually(t, time.Minute, "the orders are in the warehouse", func() error {
			list, err := r.XRange(ctx, placed, "-", "+").Result()
			if err != nil || len(list) < atLeast {
				return errors.Join(err, fmt.Errorf("%d of %d orders", len(list), atLeast))
			}
			var got []string
			for _, e := range list {
				got = append(got, fmt.Sprint(e.Values["value"]))
			}
			if !slices.Equal(got, want[:len(got)]) {
				t.Fatalf("the warehouse has:\n%s", strings.Join(got, "\n"))
			}
			return nil
		})
	}
	place(300)
	arrived(1)
	f.Nodes[0].Kill()
	place(300)
	if err := f.Nodes[0].Start(); err != nil {
		t.Fatal(err)
	}
	place(300)
	arrived(len(want))
}
