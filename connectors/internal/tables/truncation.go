package tables

import (
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// A truncation removes all rows of a target table. A sink does that by default only if the table
// mirrors one table of the source. A user who sets TruncateEnabled decides for all tables.

// TruncateDefaultDoc describes that rule in the Doc of TruncateEnabled.
const TruncateDefaultDoc = "Unless you set the key, the sink ignores a truncation if it ignores deletes, and " +
	"refuses one if other tables may share the target."

// asksForTruncations reports whether a config sets TruncateEnabled itself.
func asksForTruncations(config map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(config[TruncateEnabled]), "true")
}

// NewReader returns the Reader of a sink with a class and a config. deletes is false if the sink
// keeps the rows that the source deletes. It then also keeps those of a truncated table.
func NewReader(class string, config map[string]string, deletes bool) Reader {
	return Reader{Sink: class, skipsTruncations: !deletes && !asksForTruncations(config)}
}

// CheckTruncation returns an error if the target of a truncation may have rows of other source
// tables.
func (o *Owners) CheckTruncation(target string, r *record.Record, src *record.Table) error {
	config, source := o.tc.Config, src.Database+"."+src.Name
	topics := strings.TrimSpace(config["topics"])
	readsOneTopic := topics != "" && !strings.Contains(topics, ",")
	isRouted := !strings.HasSuffix(r.Topic, "."+notInTopics.ReplaceAllString(source, "_"))
	isShared := isRouted || o.off && !readsOneTopic
	if !isShared || asksForTruncations(config) {
		return nil
	}
	return configdef.Errorf("table %s was truncated at the source, but %s may also have the rows of other tables: "+
		"remove its rows yourself and skip the record, or set %s to empty %[2]s",
		source, target, configdef.Ref(TruncateEnabled+"=true"))
}
