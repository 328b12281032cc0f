package pipelinetest

import (
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// An outbox reaches Kafka, each message once, and in order for each aggregate.
func TestRecipePublish(t *testing.T) {
	eachRecipeEngine(t, func(t *testing.T, r *recipeRun) {
		const count, carts, partitions = 600, 20, 6
		r.write("CREATE TABLE outbox (id int PRIMARY KEY, kind text, aggregate text, email text, payload json)")
		r.applyGuide("publish.md", "outbox")
		r.writeDisturbed(count, func(i int) string {
			return fmt.Sprintf(`BEGIN; INSERT INTO outbox VALUES (%d, 'cart', 'cart-%d', 'ann@example.com', '{"n":%[1]d}');
				DELETE FROM outbox WHERE id = %[1]d; COMMIT`, i, i%carts)
		}, `"id": r.id`, `"id": r.id, "version": "2"`)
		r.write("TRUNCATE outbox")
		r.wait(r.name)
		r.awaitStatus(r.name, "outbox: streaming", "outbox was truncated")

		messages, last := committedMessages(t, r.embeddedKafka(), "shop.events.cart"), map[int]int{}
		if len(messages) != count {
			t.Errorf("got %d messages, want %d", len(messages), count)
		}
		for _, m := range messages {
			var n int
			_, err := fmt.Sscanf(string(m.Value), `{"n":%d}`, &n)
			check(t, err)
			if string(m.Key) != fmt.Sprint("cart-", n%carts) || m.Partition != kafka.PartitionOf(m.Key, partitions) {
				t.Fatalf("message %d has the key %s and the partition %d", n, m.Key, m.Partition)
			}
			if n <= last[n%carts] {
				t.Fatalf("message %d follows message %d", n, last[n%carts])
			}
			last[n%carts] = n
			user, _ := tableevent.Value(m.Headers, "user")
			isMasked := string(user) == fmt.Sprintf("%x", sha256.Sum256([]byte("ann@example.com")))
			if !isMasked || tableevent.Has(m.Headers, tableevent.OwnMessageHeader) {
				t.Fatalf("message %d has the headers %s", n, m.Headers)
			}
		}
	})
}
