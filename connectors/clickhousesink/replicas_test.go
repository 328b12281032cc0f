package clickhousesink

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// balanced are two replicas behind a balancer, which gives them requests in turn: one has all, the
// other what was there before the last insert until it has caught up.
type balanced struct {
	server
	k       kitchen
	t       testing.TB
	table   string
	turn    int
	behind  int // how often the other one is asked before it has caught up
	checked int
}

func (b *balanced) insert(ctx context.Context, q, token string, block []byte) error {
	if strings.Contains(q, quote(b.table)) {
		b.k.rows(b.t, "DROP TABLE IF EXISTS lagging")
		b.k.rows(b.t, "CREATE TABLE lagging AS "+b.table)
		b.k.rows(b.t, "INSERT INTO lagging SELECT * FROM "+b.table)
	}
	return b.server.insert(ctx, q, token, block)
}

func (b *balanced) query(ctx context.Context, q string) ([][]string, error) {
	b.turn++
	other := b.turn%2 == 1
	old := other && b.behind > 0
	if old && strings.Contains(q, " LIMIT 1 BY ") {
		q = strings.Replace(q, quote(b.table), "`lagging`", 1)
	}
	rows, err := b.server.query(ctx, q)
	if err != nil {
		return rows, err
	}
	host := map[bool]string{true: "replica-2", false: "replica-1"}[other]
	switch {
	case strings.Contains(q, "system.tables"):
		return [][]string{{"ReplicatedReplacingMergeTree"}}, nil
	case strings.Contains(q, "system.replicas"):
		b.checked++
		if old {
			b.behind--
			return [][]string{{host, "1"}}, nil
		}
		return [][]string{{host, "0"}}, nil
	}
	for _, r := range rows {
		if r[0] != "" && strings.Contains(q, "hostName()") {
			r[0] = host
		}
	}
	return rows, nil
}

// An update that lacks columns takes them from the row's newest version, whichever replica answers.
func TestReplicasBehind(t *testing.T) {
	kitchens(t, func(t *testing.T, k kitchen) {
		tab := shop("notes", "id bigint", "v int", "big text")
		s := k.sink(t, connectors.TaskContext{})
		must(t, put(t, s, 0, 0, event(tab, record.OpCreate, record.Int(1), record.Int(1), text("old"))))
		b := &balanced{server: s.db.server, k: k, t: t, table: "notes"}
		s.db.server, s.db.engines = b, nil
		for i := range 6 {
			big := fmt.Sprint("new", i)
			b.behind = i
			must(t, put(t, s, 0, int64(10*i+1), event(tab, record.OpUpdate, record.Int(1), record.Int(2), text(big))))
			must(t, put(t, s, 0, int64(10*i+2), event(tab, record.OpUpdate, record.Int(1), record.Int(3), record.Datum{})))
			if got := k.rows(t, "SELECT id, v, big FROM notes FINAL"); len(got) != 1 || got[0] != "1\t3\t"+big {
				t.Errorf("the row is %q, at the source it is 1, 3, %s", got, big)
			}
		}
		if b.checked == 0 {
			t.Error("no replica was asked whether it has all")
		}
		// One that stays behind is no reason to write old values.
		defer func(wait time.Duration) { replicaWait = wait }(replicaWait)
		replicaWait = 0
		b.behind, b.turn = 1<<30, 0
		alone := &oneBehind{b}
		s.db.server = alone
		if err := put(
			t, s, 0, 100, event(tab, record.OpUpdate, record.Int(1), record.Int(4), record.Datum{}),
		); !connectors.IsRetriable(err) {
			t.Errorf("a replica that is behind: %v", err)
		}
	})
}

// oneBehind has the replica that is behind answer alone.
type oneBehind struct{ *balanced }

func (o *oneBehind) query(ctx context.Context, q string) ([][]string, error) {
	o.turn = 0
	return o.balanced.query(ctx, q)
}

// A table with a partition a day takes a snapshot of many days. Too many parts pass, for they are
// merged; too many partitions do not.
func TestManyPartitions(t *testing.T) {
	kitchens(t, func(t *testing.T, k kitchen) {
		k.rows(
			t,
			"CREATE TABLE orders (id Int64, day Date, _version UInt64, _deleted UInt8) ENGINE = ReplacingMergeTree(_version) PARTITION BY day ORDER BY (id)",
		)
		tab := shop("orders", "id bigint", "day date")
		var list []*record.ChangeEvent
		for i := range 200 {
			list = append(
				list,
				event(tab, record.OpRead, record.Int(int64(i)), text(fmt.Sprintf("2024-%02d-%02d", 1+i/28, 1+i%28))),
			)
		}
		must(t, put(t, k.sink(t, connectors.TaskContext{}), 0, 0, list...))
		if got := k.rows(t, "SELECT count() FROM orders"); got[0] != "200" {
			t.Errorf("%s rows", got[0])
		}
	})
	said := func(text string) error {
		return (&client{}).failure(
			&http.Response{
				StatusCode: http.StatusInternalServerError,
				Header:     http.Header{"X-Clickhouse-Exception-Code": {"252"}},
			},
			[]byte("Code: 252. DB::Exception: "+text),
		)
	}
	if err := said(
		"Too many partitions for single INSERT block (more than 100). (TOO_MANY_PARTS)",
	); connectors.IsRetriable(err) ||
		!tooManyPartitions(err) {
		t.Errorf("too many partitions: %v", err)
	}
	if err := said(
		"Too many parts (300). Merges are processing significantly slower than inserts. (TOO_MANY_PARTS)",
	); !connectors.IsRetriable(err) {
		t.Errorf("too many parts: %v", err)
	}
	c := &client{settings: map[string][]string{partitionsMax: {"50"}}}
	if c.anyPartitions() {
		t.Error("the user's own bound is lifted")
	}
}
