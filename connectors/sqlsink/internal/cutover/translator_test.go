package cutover

import (
	"testing"

	"github.com/millrace/millrace/connectors"
)

func TestTranslatorCreatesTypesAndSequencesBeforeDefaults(t *testing.T) {
	f := onPostgres(t, "CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE TABLE t (id serial, m mood DEFAULT 'glad'); "+
		"INSERT INTO t (m) VALUES ('sad')", "CREATE TABLE t (id int, m text); INSERT INTO t VALUES (1, 'sad')")
	f.copies[0].Definition.Columns = []connectors.ColumnDefinition{
		{Name: "id", Type: "integer", NotNull: true, Default: "nextval('public.t_id_seq'::regclass)"},
		{Name: "m", Type: "mood", Default: "'glad'::mood"},
	}
	must(t, f.newTranslator().translateAndReview(t.Context()))
	f.expectDifferences()
	f.expect("INSERT INTO t DEFAULT VALUES RETURNING id, m, pg_typeof(m)", "2 glad mood")
}
