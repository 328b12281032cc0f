package systest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"
	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// Docs: the guide's own files and query, while documents change and the sink's worker is killed: the files say what the database holds, and each change is in them once.
func TestGuideMongoDBToParquet(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("SKIP: takes half a minute, which -short leaves out")
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	python := filepath.Join(filepath.Dir(testkit.Program(t, "fastavro")), "python3") // of the environment that has DuckDB too
	srv := testkit.MongoDB(t)
	db := srv.Database(t)
	orders := db.Collection("orders")
	store := httptest.NewServer(gofakes3.New(s3mem.New()).Server())
	defer store.Close()
	client, err := minio.New(strings.TrimPrefix(store.URL, "http://"), &minio.Options{Creds: credentials.NewStaticV4("k", "s", ""), Region: "us-east-1"})
	if err == nil {
		err = client.MakeBucket(ctx, "lake", minio.MakeBucketOptions{})
	}
	if err != nil {
		t.Fatal(err)
	}
	change := func(from, to int) {
		t.Helper()
		for i := from; i < to; i++ {
			doc := bson.D{{Key: "_id", Value: i}, {Key: "email", Value: fmt.Sprintf("c%d@example.com", i)}, {Key: "total", Value: float64(i) / 4}, {Key: "lines", Value: bson.A{bson.D{{Key: "sku", Value: i}}}}}
			_, err := orders.InsertOne(ctx, doc)
			if err == nil && i%3 == 0 {
				_, err = orders.UpdateOne(ctx, bson.D{{Key: "_id", Value: i}}, bson.D{{Key: "$set", Value: bson.D{{Key: "paid", Value: true}}}})
			}
			if err == nil && i%10 == 0 {
				_, err = orders.DeleteOne(ctx, bson.D{{Key: "_id", Value: i}})
			}
			if err != nil {
				t.Fatal(err)
			}
		}
	}
	change(0, 50)
	f, cluster := nodesWithEnv(t, []string{"LAKE_SECRET=secret"}, 3, "--brokers", embeddedBroker(t))
	for _, c := range guide(t, examples+"Parquet", map[string]string{
		"mongodb://db1.example:27017/?replicaSet=rs0": srv.URL, `"mongodb.user": "cdc", "mongodb.password": "${env:SHOP_PASSWORD}",`: "", "shop.orders": db.Name() + ".orders", "https://s3.example": store.URL, `"300000"`: `"700"`,
	}, "shop", "lake") {
		create(ctx, t, cluster, c.Name, c.Config)
	}
	running(ctx, t, cluster)
	change(50, 100)
	time.Sleep(time.Second) // some files are finished, some are in the making
	change(100, 150)
	killOne(ctx, t, f, cluster, "worker", "lake")
	change(150, 200)

	query := blocks(t, examples+"Parquet", "sql")[0]
	if !strings.Contains(query, "s3://lake/raw") {
		t.Fatal("the guide has no query of s3://lake/raw any more")
	}
	testkit.Eventually(t, time.Minute, "the files hold what the database has", func() error {
		dir := t.TempDir()
		if err := download(ctx, client, dir); err != nil {
			return err
		}
		sql := strings.ReplaceAll(query, "s3://lake/raw", dir+"/raw")
		out, err := exec.CommandContext(ctx, python, "-c", `import duckdb, sys
duckdb.sql("SET enable_progress_bar = false")
rows, changes = duckdb.sql("SELECT count(*), count(DISTINCT (_id, __offset)) FROM read_parquet('" + sys.argv[2] + "/raw/**/*.parquet', union_by_name=true)").fetchall()[0]
assert rows == changes, f"{rows} rows of {changes} changes"
for r in duckdb.sql("SELECT _id, email, total, paid, lines FROM (" + sys.argv[1] + ") ORDER BY _id").fetchall():
    print(*r)`, sql, dir).CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w\n%s", err, out)
		}
		want, err := documents(ctx, orders)
		if err != nil {
			return err
		}
		if diff := cmp.Diff(want, string(out)); diff != "" {
			return fmt.Errorf("database(-) and files(+):\n%s", diff)
		}
		return nil
	})
}

// documents are those of a collection as the query prints them.
func documents(ctx context.Context, c *mongo.Collection) (string, error) {
	cur, err := c.Find(ctx, bson.D{})
	if err != nil {
		return "", err
	}
	var docs []struct {
		ID    int `bson:"_id"`
		Email string
		Total float64
		Paid  bool
	}
	if err := cur.All(ctx, &docs); err != nil {
		return "", err
	}
	var b strings.Builder
	for _, d := range docs {
		paid, total := "None", fmt.Sprint(d.Total)
		if d.Paid {
			paid = "True"
		}
		if !strings.Contains(total, ".") {
			total += ".0"
		}
		fmt.Fprintf(&b, "%d %s %s %s [{\"sku\":%d}]\n", d.ID, d.Email, total, paid, d.ID)
	}
	return b.String(), nil
}

// download copies a bucket's objects that readers look at.
func download(ctx context.Context, c *minio.Client, dir string) error {
	n := 0
	for o := range c.ListObjects(ctx, "lake", minio.ListObjectsOptions{Recursive: true}) {
		if o.Err != nil {
			return o.Err
		}
		if !strings.HasSuffix(o.Key, ".parquet") {
			continue
		}
		r, err := c.GetObject(ctx, "lake", o.Key, minio.GetObjectOptions{})
		if err != nil {
			return err
		}
		b, err := io.ReadAll(r)
		if err = errors.Join(err, r.Close()); err != nil {
			return err
		}
		path := filepath.Join(dir, filepath.FromSlash(o.Key))
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, b, 0o644)); err != nil {
			return err
		}
		n++
	}
	if n == 0 {
		return errors.New("no file yet")
	}
	return nil
}
