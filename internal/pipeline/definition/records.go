package definition

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tabular"
)

var ManagedRecordKeys = Settings{
	config.TopicPrefix: "name", config.TableInclude: "tables", config.TableExclude: "exclude",
	config.ShardColumn: "shard_column", connectors.ReloadRequestsKey: "",
}

// checkRecordFields checks the table, the key and the columns of a source.
func checkRecordFields(path string, s Source) error {
	if err := tabular.CheckComplete(s.Endpoint.Class, s.Complete, s.Config); err != nil {
		return invalid(path+".complete", "%v", err)
	}
	if !s.Endpoint.Source.Records {
		if s.Table != "" || s.Key != nil || s.Columns != nil {
			return invalid(path, "a database has its own tables, so table, key and columns do not apply; select tables "+
				"with the pipeline's key tables")
		}
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(s.Columns)) {
		at := path + ".columns." + name
		if err := cmp.Or(checkText(at, name), checkText(at, s.Columns[name])); err != nil {
			return err
		}
		if err := tabular.CheckColumn(name, s.Columns[name]); err != nil {
			return invalid(at, "%v", err)
		}
	}
	checkKeyColumn := func(at, name string) error {
		if name == "" || name != strings.TrimSpace(name) || strings.Contains(name, ",") ||
			slices.Contains(s.Key[slices.Index(s.Key, name)+1:], name) {
			return invalid(at, "write each key column once, as an entry of its own")
		}
		return checkText(at, name)
	}
	if strings.Contains(s.Table, ".") {
		return invalid(path+".table", "the name cannot contain a dot; to choose a schema in the target, add a route")
	}
	return cmp.Or(
		checkText(path+".table", s.Table), each(path+".key", s.Key, checkKeyColumn),
		checkManaged(path, s.Config, ManagedRecordKeys),
	)
}
