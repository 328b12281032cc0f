package redisqueue

import (
	"context"
	"testing"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/connectors/internal/queue"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit"
)

func TestRejections(t *testing.T) {
	c, addr := client(t)
	name := testkit.UniqueName("rejections")
	c.LPush(t.Context(), name+".list", "x")
	c.Do(t.Context(), "ACL", "SETUSER", name, "on", ">secret", "~"+name+"*", "+@all")
	t.Cleanup(func() {
		c.Do(context.Background(), "ACL", "DELUSER", name)
		c.Del(context.Background(), name, name+".list")
	})
	bad := map[string]record.Record{"not a stream": {Topic: name + ".list"}, "permission": {Topic: "other" + name}}
	config := map[string]string{queue.URL: "redis://" + addr, queue.User: name, queue.Password: "secret", Offsets: name}
	connectortest.Rejections(t, &sink{}, config, record.Record{Topic: name, Value: "x"}, bad)
	if n := c.XLen(t.Context(), name).Val(); int(n) != 2*len(bad) {
		t.Errorf("the stream has %d entries", n)
	}
}
