package expansion

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/tabular"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/verify/contract"
)

// SourceConfig returns the keys of a source. Steps and targets decide only keys that the source can
// change while it continues.
func (d *Blueprint) SourceConfig(s definition.Source, topicPrefix string) definition.Settings {
	tables, columns := sourceFilters(&d.Definition)
	request := connectors.SourceRequest{
		Address: &s.Address, Name: s.Name, ShardColumn: d.Spec.ShardColumn,
		ObjectName: objectName(&d.Definition, s, topicPrefix),
		Database:   definition.Quote(s.Path), Tables: tables, Columns: columns,
		Exclude:       definition.AnyOf(excluded(&d.Definition, s)...),
		ReloadColumns: reloadColumns(&d.Definition),
		// The source goes on when its last reader of complete changes leaves, so that copies keep their
		// keys.
		Complete: d.hasCompleteChanges(s.Name) || needsCompleteChanges(&d.Definition),
	}
	c := s.Endpoint.Source.Config(request)
	addRecordKeys(c, s, request)
	addContextKeys(&d.Definition, c, s)
	addConfirmKeys(&d.Definition, c, s)
	addEventKeys(&d.Definition, c, s)
	c[config.ConnectorClass], c[connectors.TableEventsKey] = s.Endpoint.Class, "true"
	if needsDesigns(&d.Definition, s) {
		c[DesignsKey] = "true"
	}
	if s.AwaitsRepairs() {
		c[contract.GapModeKey] = contract.GapCompare
	}
	if groupsRows(&d.Definition, s) {
		c["value.converter.canal.rows"] = "batch"
	}
	return definition.Merge(c, s.Config)
}

// groupsRows reports whether the rows of a source's loads can share messages. Steps outside the source
// would fail or skip such a message as a whole, and a target of events would have to split it.
func groupsRows(d *definition.Definition, s definition.Source) bool {
	steps := definition.StepsOf(s.Name, "", d.Spec.Steps)
	readsMessages := func(step definition.Step) bool {
		m, err := definition.InspectMapping(step.Mapping)
		return step.Mapping != "" && (err != nil || !m.OnRows())
	}
	needsRows := func(t definition.Target) bool {
		return readsRecords(t.Location, t.Config) || len(t.Steps) > 0 ||
			t.Endpoint.Target.Events && (t.Loads() || t.Reloads())
	}
	repeatsKeys := s.Endpoint.Source.Records && needsCompleteChanges(d)
	return !s.Endpoint.Source.Documents && !repeatsKeys && !readsRecords(s.Location, s.Config) &&
		definition.InsideSource(steps) == len(steps) && !slices.ContainsFunc(steps, readsMessages) &&
		!slices.ContainsFunc(d.Targets, needsRows)
}

// hasCompleteChanges reports whether the stored pipeline, and not its user, has turned on the complete
// changes of a source.
func (d *Blueprint) hasCompleteChanges(name string) bool {
	if d.Stored == nil || !d.Stored.End(name).CompletesChanges() {
		return false
	}
	old, err := definition.Define(d.Stored.Spec)
	return err != nil || !slices.ContainsFunc(old.Sources, func(s definition.Source) bool {
		return s.Name == name && s.Config[connectors.CompleteChangesKey] != ""
	})
}

// needsCompleteChanges reports whether a step or target needs a record with a key for each changed
// row. That costs the source state and reads, which a pipeline of plain mirrors saves.
func needsCompleteChanges(d *definition.Definition) bool {
	return len(d.Spec.Steps) > 0 || d.Spec.ShardColumn != "" ||
		slices.ContainsFunc(d.Targets, func(t definition.Target) bool {
			return !t.Endpoint.Target.CompletesChanges || t.Shape != definition.ShapeMirror || len(t.Steps)+len(t.Tables) > 0
		})
}

// reloadColumns returns SourceRequest.ReloadColumns. Sinks give old rows the default of a new
// column without the steps, which is right only for columns that no step uses. A log cannot change
// its old rows at all.
func reloadColumns(d *definition.Definition) string {
	var list []string
	for _, step := range d.Spec.Steps {
		list = append(list, usedColumns(step))
	}
	for _, t := range d.Targets {
		switch {
		case t.Endpoint.Target.Events: // it keeps no rows
		case t.Endpoint.Target.Log:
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
		usage := definition.UsageOf(step.Mapping)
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
	tables := cmp.Or(definition.AnyOf(patterns...), ".*")
	if all {
		return tables + `\..*`
	}
	var quoted []string
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		quoted = append(quoted, definition.Quote(name))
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
func readsRecords(a *definition.Location, given definition.Settings) bool {
	for _, prefix := range slices.Concat(recordKeys, a.Endpoint.RecordKeys) {
		for key := range given {
			if strings.HasPrefix(key, prefix) {
				return true
			}
		}
	}
	return false
}

// sourceFilters returns the regular expressions for the tables and columns that the sources read.
// Each is empty for all.
func sourceFilters(d *definition.Definition) (tables, columns string) {
	if d.Spec.Approved == nil {
		return definition.AnyOf(d.Spec.Tables...), ""
	}
	selected := definition.Selection(d.Spec)
	// An empty list would mean all.
	patterns, expressions := []string{definition.OwnTables}, []string{definition.Quote(definition.OwnTables)}
	for _, table := range slices.Sorted(maps.Keys(d.Spec.Approved)) {
		if !selected(table) {
			continue
		}
		names := slices.Clone(d.Spec.Approved[table])
		for i, name := range names {
			names[i] = definition.Quote(name)
		}
		patterns = append(patterns, definition.Literal(table))
		expressions = append(expressions, definition.Quote(table)+`\.(?:`+strings.Join(names, "|")+")")
	}
	return definition.AnyOf(patterns...), "(?-i:" + strings.Join(expressions, "|") + ")"
}

// addConfirmKeys makes a source ask before large reloads of the tables that reach a function.
func addConfirmKeys(d *definition.Definition, c definition.Settings, s definition.Source) {
	if d.Spec.ConfirmCalls == 0 || !s.HasKey(contract.ConfirmRowsKey) {
		return
	}
	var tables []string
	for _, f := range Callers(d) {
		if f.Alias != definition.AliasFunction || f.Target.Reloads() {
			tables = append(tables, cmp.Or(definition.AnyOf(f.Tables...), ".*"))
		}
	}
	slices.Sort(tables)
	c[contract.ConfirmRowsKey] = strconv.FormatInt(d.Spec.ConfirmCalls, 10)
	c[contract.ConfirmTablesKey] = strings.Join(slices.Compact(tables), ",")
}

// DesignsKey asks a source of documents for the indexes, options and views of its collections.
const DesignsKey = "table.designs.enabled"

// needsDesigns reports whether an application will run on a copy of a source's collections.
func needsDesigns(d *definition.Definition, s definition.Source) bool {
	return s.Endpoint.Source.Documents && slices.ContainsFunc(d.Targets, func(t definition.Target) bool {
		return t.IsForApplication() && t.Endpoint.System == s.Endpoint.System
	})
}

// encodeProtections returns the value of config.StreamProtect.
func encodeProtections(entries []string) string {
	var list []contracts.Protection
	for _, entry := range entries {
		p := definition.ParseProtected(entry)
		list = append(list, contracts.Protection{
			Tables: definition.AnyOf(p.Tables), Column: p.Column, Path: p.Path, Optional: strings.Contains(p.Tables, "*"),
		})
	}
	text, _ := json.Marshal(list) // it has only text and flags
	return string(text)
}

// addRecordKeys adds the keys with which the worker makes tables of a source's records.
func addRecordKeys(c definition.Settings, s definition.Source, r connectors.SourceRequest) {
	if !s.Endpoint.Source.Records {
		return
	}
	maps.Copy(c, definition.Settings{
		config.KeyConverter: "json", config.ValueConverter: "canal-json", config.TopicPrefix: r.Name,
		config.TableInclude: r.Tables, config.TableExclude: r.Exclude, config.ColumnInclude: r.Columns,
		config.ShardColumn:      r.ShardColumn,
		config.TableComplete:    s.Complete,
		connectors.TableNameKey: cmp.Or(s.Table, tabular.TableName(c[connectors.TableNameKey])),
		connectors.TableKeyKey:  cmp.Or(strings.Join(s.Key, ","), c[connectors.TableKeyKey]),
	})
	for name, declaration := range s.Columns {
		c[config.TableColumns+name] = declaration
	}
}
