package cutover

import (
	"fmt"
	"testing"
)

func TestLargeObjectMoverOverwritesNothing(t *testing.T) {
	const table = "CREATE TABLE t (o oid); INSERT INTO t VALUES (1), (2); "
	long := fmt.Sprintf("repeat('abc', %d)::bytea", largeObjectChunk/2)
	f := onPostgres(t, table+"SELECT lo_from_bytea(1, "+long+"), lo_from_bytea(2, 'old'), lo_create(3)",
		table+"SELECT lo_from_bytea(2, 'new')")
	const objects = "SELECT oid FROM pg_largeobject_metadata ORDER BY 1"
	mover := f.newLargeObjectMover()
	must(t, mover.moveLargeObjects(t.Context(), f.copies[0]))
	f.expect(objects, "1 2")
	must(t, mover.moveAllLargeObjects(t.Context()))
	f.expect(objects, "1 2 3")
	f.expect("SELECT lo_get(1)="+long+", lo_get(2)", "true new")
	mover.compareLargeObjects(t.Context())
	f.expectDifferences("pg_largeobject")
}
