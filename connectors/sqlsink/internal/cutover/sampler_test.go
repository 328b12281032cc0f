package cutover

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

func TestSamplerFindsTheOneValueThatDoesNotFit(t *testing.T) {
	f := onPostgres(t, "CREATE TABLE t AS SELECT 'z'||n s FROM generate_series(1, 500) n; "+
		"INSERT INTO t VALUES ('secret')",
		"CREATE TABLE t (s text)")
	for typ, want := range map[string]int{"varchar(5)": 1, "varchar(6)": 0, "no_such_type": 1} {
		sampler := valueSampler{f.Databases, f.session, func(CopiedTable, string) (string, bool) { return typ, true }}
		found, err := sampler.checkValues(t.Context(), f.Tables[0], &record.Column{Name: "s", Family: record.FamilyText})
		must(t, err)
		if len(found) != want || strings.Contains(fmt.Sprint(found), "secret") {
			t.Errorf("%s: got %+v, want %d findings that quote no value", typ, found, want)
		}
	}
}
