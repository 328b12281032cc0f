package clickhousesink

import (
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/connectortest"
)

func TestTableCases(t *testing.T) {
	kitchens(t, func(t *testing.T, k kitchen) {
		skip := map[string]string{}
		if k.version < 2109 {
			skip["zero_date"] = "dates are text on this server"
		}
		connectortest.Tables{
			Skip: skip,
			Open: func(t testing.TB, tc connectors.TaskContext) connectors.SinkTask {
				var more []string
				for key, value := range tc.Config {
					more = append(more, key, value)
				}
				return k.sink(t, tc, more...)
			},
			Column: func(t testing.TB, table, column string) []string {
				return k.rows(t, "SELECT ifNull(toString("+quote(column)+"), 'NULL') FROM "+quote(table)+
					" FINAL WHERE NOT _deleted")
			},
			Columns: func(t testing.TB, table string) []string {
				return k.rows(t, "SELECT name FROM system.columns WHERE database=currentDatabase() AND table="+literal(table))
			},
		}.Run(t)
	})
}
