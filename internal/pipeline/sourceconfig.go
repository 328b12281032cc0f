package pipeline

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform/mapping"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/verify/contract"
)

// sourceConfig returns the keys of a source. Steps and targets decide only keys that the source can
// change while it continues.
func (d *definition) sourceConfig(s source, topicPrefix string) settings {
	stored := d.storedKeys(s.Name)
	tables, columns := d.sourceFilters()
	request := connectors.SourceRequest{
		Address: &s.Address, Name: s.Name, ShardColumn: d.spec.ShardColumn, ObjectName: d.objectName(s, topicPrefix),
		Database: quote(s.Path), Tables: tables, Columns: columns, Exclude: anyOf(d.excluded(s)...),
		ReloadColumns: d.reloadColumns(), Stored: stored,
		// The source goes on when its last reader of complete changes leaves, so that copies keep their
		// keys.
		Complete: stored[connectors.CompleteChangesKey] != "" || d.needsCompleteChanges(),
	}
	c := s.endpoint.Source.Config(request)
	addRecordKeys(c, s, request)
	d.addContextKeys(c, s)
	d.addConfirmKeys(c, s)
	c[config.ConnectorClass], c[connectors.TableEventsKey] = s.endpoint.Class, "true"
	if d.needsDesigns(s) {
		c[designsKey] = "true"
	}
	if d.heals && s.awaitsRepairs() {
		c[contract.GapModeKey] = contract.GapCompare
	}
	if d.groupsRows(s) && (d.heals || !request.Complete) { // an older pipeline keeps its keys
		c["value.converter.canal.rows"] = "batch"
	}
	return merge(c, s.Config)
}

// groupsRows reports whether the rows of a source's loads can share messages. Steps outside the source
// would fail or skip such a message as a whole, and a target of events would have to split it.
func (d *definition) groupsRows(s source) bool {
	steps := stepsOf(s.Name, "", d.spec.Steps)
	readsMessages := func(step Step) bool {
		m, err := mapping.Compile(step.Mapping, sampleCostMax)
		return step.Mapping != "" && (err != nil || !m.OnRows())
	}
	needsRows := func(t target) bool {
		return t.readsRecords(t.Config) || len(t.Steps) > 0 || t.endpoint.Target.Events && (t.loads() || t.reloads())
	}
	repeatsKeys := s.endpoint.Source.Records && d.needsCompleteChanges()
	return !s.endpoint.Source.Documents && !repeatsKeys && !s.readsRecords(s.Config) &&
		insideSource(steps) == len(steps) && !slices.ContainsFunc(steps, readsMessages) &&
		!slices.ContainsFunc(d.targets, needsRows)
}

// awaitsRepairs reports whether a source can leave a gap to the comparison.
func (s source) awaitsRepairs() bool { return s.hasKey(contract.GapModeKey) }

// storedKeys returns the keys that the stored pipeline has set for a source, without those of the
// user.
func (d *definition) storedKeys(name string) settings {
	if d.stored == nil {
		return nil
	}
	sources := d.stored.With(api.RoleSource)
	at := slices.IndexFunc(sources, func(m Member) bool { return m.Part == name })
	if at < 0 {
		return nil
	}
	keys := maps.Clone(sources[at].Config)
	if old, err := define(d.stored.Spec); err == nil { // otherwise the user's keys stay too, which is safe
		for _, s := range old.sources {
			maps.DeleteFunc(keys, func(key, _ string) bool { _, own := s.Config[key]; return own && s.Name == name })
		}
	}
	return keys
}

// needsCompleteChanges reports whether a step or target needs a record with a key for each changed
// row. That costs the source state and reads, which a pipeline of plain mirrors saves.
func (d *definition) needsCompleteChanges() bool {
	return len(d.spec.Steps) > 0 || d.spec.ShardColumn != "" || slices.ContainsFunc(d.targets, func(t target) bool {
		return !t.endpoint.Target.CompletesChanges || t.Shape != shapeMirror || len(t.Steps)+len(t.Tables) > 0
	})
}

// reloadColumns returns SourceRequest.ReloadColumns. Sinks give old rows the default of a new
// column without the steps, which is right only for columns that no step uses. A log cannot change
// its old rows at all.
func (d *definition) reloadColumns() string {
	var list []string
	for _, step := range d.spec.Steps {
		list = append(list, usedColumns(step))
	}
	for _, t := range d.targets {
		switch {
		case t.endpoint.Target.Events: // it keeps no rows
		case t.endpoint.Target.Log:
			list = append(list, columnsOf(t.Tables, nil, true))
		default:
			for _, step := range t.Steps {
				list = append(list, usedColumns(step))
			}
		}
	}
	slices.Sort(list)
	return strings.TrimPrefix(strings.Join(slices.Compact(list), ","), ",")
}

// usedColumns returns a regular expression on schema.table.column for the columns that a step may
// use.
func usedColumns(step api.PipelineStep) string {
	switch {
	case step.Mapping != "":
		usage := exprcolumns.Analyze(step.Mapping)
		return columnsOf(step.Tables, usage.Mentions, usage.UsesAll || usage.Uses("value"))
	case step.Sum != nil:
		return columnsOf([]string{step.Sum.Table}, slices.Concat(step.Sum.By, step.Sum.Columns), false)
	case step.Join != nil:
		tables := []string{step.Join.Table}
		for _, name := range slices.Sorted(maps.Keys(step.Join.With)) {
			tables = append(tables, step.Join.With[name].Table)
		}
		return columnsOf(tables, nil, true)
	}
	return columnsOf(step.Tables, nil, true)
}

// columnsOf returns a regular expression for some or all columns of the tables that match patterns.
// It is empty for no columns.
func columnsOf(patterns, names []string, all bool) string {
	tables := cmp.Or(anyOf(patterns...), ".*")
	if all {
		return tables + `\..*`
	}
	var quoted []string
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		quoted = append(quoted, quote(name))
	}
	if len(quoted) == 0 {
		return ""
	}
	return tables + `\.(?:` + strings.Join(quoted, "|") + ")"
}

// recordKeys are the prefixes of the framework's keys that may need a message with a key for each
// row.
var recordKeys = []string{config.KeyConverter, config.ValueConverter, config.HeaderConverter, "transforms", "errors."}

// readsRecords reports whether the user has set such a key, or one of the connector's.
func (a *address) readsRecords(given settings) bool {
	for _, prefix := range slices.Concat(recordKeys, a.endpoint.RecordKeys) {
		for key := range given {
			if strings.HasPrefix(key, prefix) {
				return true
			}
		}
	}
	return false
}
