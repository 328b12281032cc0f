package expansion

import (
	"cmp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// addEventKeys tells a source whose log can lack changes which tables reach a target of events.
func addEventKeys(d *definition.Definition, c definition.Settings, s definition.Source) {
	var tables, joined []string
	for _, t := range d.Targets {
		if t.Endpoint.Target.Events && slices.Contains(t.WantedOrigins(), tableevent.OriginLog) {
			tables = append(tables, cmp.Or(definition.AnyOf(t.Tables...), ".*"))
		}
	}
	if len(tables) == 0 || !s.HasKey(connectors.EventTablesKey) {
		return
	}
	for _, step := range definition.EveryStep(d.Spec) {
		if step.Join != nil {
			joined = append(joined, definition.AnyOf(step.Join.Table))
		}
	}
	slices.Sort(tables)
	c[connectors.EventTablesKey] = strings.Join(slices.Compact(tables), ",")
	if len(joined) > 0 {
		c[connectors.EventTablesKey+".joined"] = strings.Join(joined, ",")
	}
}
