package cutover

import (
	"context"
	"slices"
	"testing"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"
)

func TestReportFailsUnlessTheTargetLacksAnOptionalFeature(t *testing.T) {
	unsupported, locked := &pgconn.PgError{Code: "0A000"}, &pgconn.PgError{Code: "55P03"}
	for _, c := range []struct {
		kind   string
		err    error
		failed bool
	}{
		{"index", nil, false},
		{"index", unsupported, false},
		{"index", locked, true},
		{"counter", unsupported, true},
		{"sequence", unsupported, true},
		{"auto-increment", unsupported, true},
		{"foreign key", unsupported, true},
		{"index", &pgconn.PgError{Code: "42501"}, true},
		{"unique index", &pgconn.PgError{Code: "23505"}, true},
		{"unique index", &mysql.MySQLError{Number: 1062}, true},
		{"default", &mysql.MySQLError{Number: 1067}, false},
		{"index", context.Canceled, true},
	} {
		var r report
		r.note(SchemaObject{Kind: c.kind}, c.err)
		if got := r.objects[0]; got.Failed != c.failed || (got.Reason == "") != (c.err == nil) {
			t.Errorf("%s with %v gives %+v", c.kind, c.err, got)
		}
	}
}

func TestReportAddsCausesAndOmitsPostponedObjects(t *testing.T) {
	r := report{postponed: []string{"s.late."}}
	r.leave(SchemaObject{Name: "s.view"}, "missing")
	r.leave(SchemaObject{Name: "s.late.column"}, "missing")
	r.reject(SchemaObject{Name: "s.view"}, "refused")
	r.reject(SchemaObject{Name: "s.later"}, "differs")
	r.listRejected()
	want := []SchemaObject{{Name: "s.view", Reason: "refused"}, {Name: "s.later", Reason: "differs"}}
	if !slices.Equal(r.objects, want) {
		t.Errorf("got %+v", r.objects)
	}
}
