package sink

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/apache/iceberg-go/table"

	"github.com/millrace/millrace/connectors/iceberg/icetest"
	"github.com/millrace/millrace/connectors/iceberg/lake"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/distance"
)

// A new task reads the metadata, manifests and deletes of each table from a bucket.
func TestFirstBatchLoadsTablesConcurrently(t *testing.T) {
	const count = requestsAtOnce
	store := testkit.S3Server(t)
	proxy, err := distance.Listen(store.Addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(proxy.Close)
	props := icetest.Postgres(t).Props
	props["warehouse"], props["s3.endpoint"] = "s3://"+store.Bucket(t)+"/lake", "http://"+proxy.Addr()
	props["s3.region"], props["s3.access-key-id"] = store.Region, store.AccessKey
	props["s3.secret-access-key"] = store.SecretKey
	var config []string
	for name, value := range props {
		config = append(config, catalogPrefix+name, value)
	}
	first := open(t, &icetest.REST{}, config...)
	mustWrite(t, first, 0, rowsFor(count, "a")...)
	mustWrite(t, first, count, rowsFor(count, "b")...)

	k := open(t, &icetest.REST{}, append(config, CommitInterval, "3600000")...)
	proxy.SetDelay(50 * time.Millisecond)
	proxy.Take()
	// The tables have the first half of this batch already.
	mustWrite(t, k, count, slices.Concat(rowsFor(count, "repeated"), rowsFor(count-1, "c"))...)
	loads := proxy.Take()
	k.Finish()
	if err := k.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
	commits := proxy.Take()
	proxy.SetDelay(0)
	for step, got := range map[string]distance.Count{"loads": loads, "commits": commits} {
		t.Logf("%s: %d of %d round trips are serial", step, got.Serial, got.Total)
		if got.Total < count || got.Serial > got.Total/2 {
			t.Errorf("want at most half; the requests begin with\n%s", strings.Join(got.Samples, "\n"))
		}
	}
	for i := range count - 1 {
		checkValues(t, k, fmt.Sprint("t", i), "c")
	}
	checkValues(t, k, fmt.Sprint("t", count-1), "b")
}

// A batch fails for the table that cannot be loaded. Its other tables may change before the retry.
func TestFailedBatchKeepsNoTableThatItLoadedAhead(t *testing.T) {
	t.Parallel()
	r := icetest.NewREST(t)
	other := open(t, r)
	mustWrite(t, other, 0, rowsFor(3, "a")...)
	if err := other.tables["lake.t0"].SetProperty(t.Context(), lake.EncryptionKey, "k"); err != nil {
		t.Fatal(err)
	}
	k := open(t, r)
	err := write(t, k, 3, rowsFor(3, "b")...)
	if ofTable, ok := errors.AsType[*tables.TableError](err); !ok || ofTable.Table != "lake.t0" {
		t.Fatalf("got %v, want an error of table lake.t0", err)
	}
	if err := k.cat.DropTable(t.Context(), table.Identifier{"lake", "t1"}); err != nil {
		t.Fatal(err)
	}
	mustWrite(t, k, 4, rowsFor(2, "b")[1])
	checkValues(t, k, "t1", "b")
}
