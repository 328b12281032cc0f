package cutover

import (
	"errors"
	"slices"
	"strings"

	"github.com/go-sql-driver/mysql"
)

// report collects the objects that a run has moved, and the differences that remain.
type report struct {
	objects []SchemaObject
	// rejected are the parts of an own schema that the target lacks.
	rejected []SchemaObject
	// postponed has the tables and views that only the switch completes, as "schema.name.".
	postponed []string
}

// note records the outcome of an object's statement.
func (r *report) note(o SchemaObject, err error) {
	if err != nil {
		// Without its counters, the application's first insert would collide.
		// Its deletes may rely on cascades.
		essential := slices.Contains([]string{"counter", "sequence", "auto-increment", "foreign key"}, o.Kind)
		o.Reason, o.Failed = err.Error(), essential || !unsupportedDDL(err)
		if e, ok := errors.AsType[*mysql.MySQLError](err); ok && e.Number == 1062 {
			o.Reason = "the target's collation makes two rows equal" // the server's text quotes their values
		}
	}
	r.objects = append(r.objects, o)
}

func (r *report) leave(o SchemaObject, reason string) {
	o.Reason = reason
	r.objects = append(r.objects, o)
}

// remark records a difference that cannot make the application's queries fail or change.
func (r *report) remark(o SchemaObject, reason string) {
	o.Note = true
	r.leave(o, reason)
}

// reject notes why the target lacks an object of its own schema. listRejected reports it.
func (r *report) reject(o SchemaObject, reason string) {
	o.Reason = reason
	r.rejected = append(r.rejected, o)
}

// listRejected adds a cause to each difference between the catalogs, and adds the differences that
// only the dumps show. It omits the postponed tables and views.
func (r *report) listRejected() {
	for _, o := range r.rejected {
		at := slices.IndexFunc(r.objects, func(listed SchemaObject) bool {
			return listed.Name == o.Name && listed.Reason != "" && !listed.Note && !listed.Failed
		})
		if at >= 0 {
			r.objects[at].Reason = o.Reason
		} else {
			r.objects = append(r.objects, o)
		}
	}
	r.objects = slices.DeleteFunc(r.objects, func(o SchemaObject) bool {
		isPart := func(of string) bool { return strings.HasPrefix(o.Name+".", of) }
		return o.Reason != "" && slices.ContainsFunc(r.postponed, isPart)
	})
}
