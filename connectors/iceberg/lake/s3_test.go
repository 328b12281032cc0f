package lake

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/iceberg/icetest"
	"github.com/millrace/millrace/internal/dev/testkit"
)

// Tables in a store with S3's protocol: changes, deletion vectors, compaction, expiry and orphans.
func TestS3(t *testing.T) {
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	for _, scheme := range []string{"s3", "gs"} {
		t.Run(scheme, func(t *testing.T) { testS3(t, scheme) })
	}
}

func testS3(t *testing.T, scheme string) {
	server := testkit.S3Server(t)
	c := icetest.Postgres(t)
	maps.Copy(c.Props, map[string]string{
		"warehouse": scheme + "://" + server.Bucket(t) + "/lake", "s3.endpoint": "http://" + server.Addr,
		"s3.region": server.Region, "s3.access-key-id": server.AccessKey, "s3.secret-access-key": server.SecretKey,
	})
	if scheme == "s3" {
		c.Props["type"], c.Props["allow-unsafe-commits"], c.Props["uri"] = "hadoop", "true", ""
	}
	s := newShopIn(t, c, "", "3")
	tbl := s.open(t, 1, Positions)
	want := map[int64]string{}
	for n := range int64(4) {
		for id := range int64(20) {
			if (id+n)%5 == 0 {
				must(t, tbl.Delete(row(id, "", "")))
				delete(want, id)
				continue
			}
			must(t, tbl.Upsert(t.Context(), row(id, "x", fmt.Sprint(n))))
			want[id] = fmt.Sprint("x ", n)
		}
		must(t, tbl.Commit(t.Context(), map[connectors.TopicPartition]int64{tp: n}))
		s.check(t, want)
	}
	tbl.upkeep.commits = lookEvery
	must(t, tbl.Maintain(t.Context(), Maintenance{Compact: true, MaxAge: 1}))
	tbl.upkeep.cleaning.Wait()
	s.check(t, want)

	killed := s.open(t, 1, Positions)
	must(t, killed.Upsert(t.Context(), row(99, "x", "")))
	must(t, killed.seal(t.Context()))
	must(t, killed.closeStream(t.Context()))
	for _, c := range []struct {
		cutoff time.Duration
		want   int
	}{{-time.Hour, 0}, {time.Hour, 1}} {
		n, err := tbl.upkeep.removeOrphans(t.Context(), tbl.tbl, time.Now().Add(c.cutoff))
		if err != nil || n != c.want {
			t.Errorf("removed %d orphans before %v, want %d: %v", n, c.cutoff, c.want, err)
		}
	}
	s.check(t, want)
	must(t, tbl.Remove(t.Context()))
}

func TestStoreProperties(t *testing.T) {
	for _, c := range []struct{ endpoint, pathStyle, inHost, compatible string }{
		{"", "", "", ""},
		{"http://minio.example:9000", "", "", "true"},
		{"http://minio.example:9000", "false", "true", "true"},
		{"https://s3.eu-central-1.amazonaws.com", "", "true", ""},
		{"https://oss-cn-hangzhou.aliyuncs.com", "", "true", "true"},
		{"https://cos.ap-guangzhou.myqcloud.com:443", "true", "false", "true"},
	} {
		got := storeProperties(map[string]string{"s3.endpoint": c.endpoint, pathStyle: c.pathStyle})
		if got["s3.force-virtual-addressing"] != c.inHost || got["s3.compat-mode"] != c.compatible {
			t.Errorf("%+v: %v", c, got)
		}
	}
}
