package control

import (
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/millrace/millrace/deploy/operator/v1alpha1"
	"github.com/millrace/millrace/internal/api"
)

// psql runs SQL with the client program, which keeps database drivers out of this module.
func psql(t *testing.T, address, statement string) string {
	t.Helper()
	out, err := exec.Command("psql", "-XAtc", statement, address).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", statement, err, out)
	}
	return strings.TrimSpace(string(out))
}

// newDatabase returns the URL of an empty PostgreSQL database.
func newDatabase(t *testing.T) string {
	t.Helper()
	server := os.Getenv("POSTGRES_URL")
	if server == "" {
		if os.Getenv("MILLRACE_REQUIRE_SERVERS") == "" {
			t.Skip("SKIP: needs POSTGRES_URL or MILLRACE_REQUIRE_SERVERS=1")
		}
		out, err := exec.Command(root+"/internal/dev/testkit/servers/servers", "postgres", "up").Output()
		if err != nil {
			t.Fatal(err)
		}
		_, server, _ = strings.Cut(strings.TrimSpace(string(out)), "=")
	}
	address, err := url.Parse(server)
	if err != nil {
		t.Fatal(err)
	}
	address.Path = fmt.Sprint("operator_", time.Now().UnixNano())
	psql(t, server, "CREATE DATABASE "+address.Path)
	t.Cleanup(func() { psql(t, server, "DROP DATABASE "+address.Path+" WITH (FORCE)") })
	return address.String()
}

func (p *place) pipeline(name string, definition map[string]any) *v1alpha1.Pipeline {
	return &v1alpha1.Pipeline{
		Namespace: p.ns, Name: name,
		Spec: v1alpha1.PipelineSpec{Name: p.name(name), Definition: definition},
	}
}

// The pipeline copies a table into another schema of the same database.
func TestPipeline(t *testing.T) {
	t.Parallel()
	db := newDatabase(t)
	psql(t, db, "CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (7)")
	p := newPlace(t).start()
	r := p.pipeline("shop", map[string]any{
		"sources": []any{map[string]any{"url": db, "config": map[string]any{"snapshot.max.threads": int64(1)}}},
		"targets": []any{map[string]any{"url": db}},
	})
	p.create(r)
	mention(t, p.until(r, v1alpha1.Accepted, metav1.ConditionFalse, reasonInvalid), "targets[0].url")
	edit(p, r, func(r *v1alpha1.Pipeline) {
		r.Spec.Definition["targets"] = []any{map[string]any{"url": db, "schema": "copy"}}
	})
	p.until(r, v1alpha1.Ready, metav1.ConditionTrue, "Streaming")
	if id := psql(t, db, "SELECT id FROM copy.orders"); id != "7" || r.Status.TablesStreaming != 1 {
		t.Errorf("the copy has %q; status %+v", id, r.Status)
	}

	if _, err := node.ChangeTable(t.Context(), r.Target(), api.TableAction{Action: "pause", Table: "orders"}); err != nil {
		t.Fatal(err)
	}
	eventually(t, "the operator undoes a change by hand", func() error {
		stored, err := node.Pipeline(t.Context(), r.Target())
		if err == nil && len(stored.Spec.Paused) > 0 {
			return fmt.Errorf("paused: %v", stored.Spec.Paused)
		}
		return err
	})
	edit(p, r, func(r *v1alpha1.Pipeline) { r.Spec.State = "paused" })
	p.until(r, v1alpha1.Ready, metav1.ConditionTrue, "Paused")

	if err := p.kube.Delete(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	p.gone(r)
	const count = "SELECT count(*) FROM pg_replication_slots WHERE database = current_database()"
	if slots := psql(t, db, count); slots != "0" {
		t.Errorf("%s slots remain", slots)
	}
}

// A paused table of a history has a version that only Kafka still knows.
func TestDeletionOfPipelineWaitsForChanges(t *testing.T) {
	t.Parallel()
	db := newDatabase(t)
	psql(t, db, "CREATE TABLE orders (id int PRIMARY KEY)")
	p := newPlace(t).start()
	r := p.pipeline("waits", map[string]any{
		"sources": []any{map[string]any{"url": db}},
		"targets": []any{map[string]any{"url": db, "schema": "copy", "shape": "history"}},
	})
	r.Spec.OnDelete = v1alpha1.KeepSlots
	p.create(r)
	p.until(r, v1alpha1.Ready, metav1.ConditionTrue, "Streaming")
	edit(p, r, func(r *v1alpha1.Pipeline) { r.Spec.Definition["paused"] = []any{"public.orders"} })
	p.until(r, v1alpha1.Ready, metav1.ConditionFalse, "Degraded")
	psql(t, db, "INSERT INTO orders VALUES (7)")
	const slots = "SELECT count(*) FROM pg_replication_slots WHERE database = current_database()"
	end := psql(t, db, "SELECT pg_current_wal_lsn()")
	eventually(t, "the source has written the change", func() error {
		if psql(t, db, slots+" AND confirmed_flush_lsn >= '"+end+"'") == "0" {
			return fmt.Errorf("its slot is before %s", end)
		}
		return nil
	})

	if err := p.kube.Delete(t.Context(), r); err != nil {
		t.Fatal(err)
	}
	mention(t, p.until(r, v1alpha1.Ready, metav1.ConditionFalse, reasonDeleting), v1alpha1.DiscardWaiting)
	edit(p, r, func(r *v1alpha1.Pipeline) { r.Annotations = map[string]string{v1alpha1.DiscardWaiting: "true"} })
	p.gone(r)
	if kept := psql(t, db, slots); kept == "0" {
		t.Error("the slot is gone")
	}
	psql(t, db, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = current_database()")
}
