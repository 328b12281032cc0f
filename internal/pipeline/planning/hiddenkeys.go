package planning

import (
	"context"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// This file finds the lists of columns to hide in the configs of sources, steps and targets.

const keyColumnExclude, keyFieldExclude, keyOmitColumns = "column.exclude.list", "field.exclude.list", "omit.columns"

// hidingKeys has the keys with which a class of transforms hides fields.
var hidingKeys = map[string][]string{"MaskField": {"fields"}, "ReplaceField": {"exclude", "blacklist"}}

// envelopeMembers are the fields that a transform finds in a change.
var envelopeMembers = []string{"before", "after", "source", "op", "ts_ms", "ts_us", "ts_ns", "transaction"}

// configLists has the config of one part in the next and in the stored pipeline.
type configLists struct {
	part         string
	next, stored map[string]string
}

// list returns a key's list without the names that it could mean.
func (c configLists) list(key string) hidingList {
	shown, _, _ := strings.Cut(key, ".with.salt.") // the salt is a secret
	isReference := func(name string) bool { return strings.Contains(name, "${") }
	return hidingList{
		part: c.part, subject: "The key " + shown + " names", stored: definition.SplitList(c.stored[key]),
		names: slices.DeleteFunc(definition.SplitList(c.next[key]), isReference),
	}
}

// storedSource returns the zero value for a new source.
func (p *planRun) storedSource(name string) api.PipelineSource {
	for _, s := range p.Old.Spec.Sources {
		if s.Name == name || s.Name == "" && name == api.RoleSource {
			return s
		}
	}
	return api.PipelineSource{}
}

// targetIn returns the zero value if a spec lacks the target.
func targetIn(spec api.PipelineSpec, name string) api.PipelineTarget {
	for _, t := range spec.Targets {
		if definition.NameOf(t) == name {
			return t
		}
	}
	return api.PipelineTarget{}
}

// checkSourceLists checks the lists in the configs of sources.
func (p hidingCheck) checkSourceLists(ctx context.Context) {
	for _, s := range p.Sources {
		var tables []int
		for i, t := range p.out.Tables {
			if t.Source == s.Name {
				tables = append(tables, i)
			}
		}
		c := configLists{s.Name, s.Config, p.storedSource(s.Name).Config}
		p.checkColumnPatterns(ctx, c)
		p.checkTransformLists(c, tables, !s.Endpoint.Source.Records)
		if s.Endpoint.Source.Documents {
			p.checkDocumentFields(c.list(keyFieldExclude), tables)
		}
	}
}

// checkColumnPatterns checks Debezium's lists of regular expressions on schema.table.column.
func (p hidingCheck) checkColumnPatterns(ctx context.Context, c configLists) {
	keys := slices.DeleteFunc(slices.Sorted(maps.Keys(c.next)), func(key string) bool {
		isMask := strings.HasPrefix(key, "column.mask.") || strings.HasPrefix(key, "column.truncate.")
		return !isMask && key != keyColumnExclude
	})
	if len(keys) == 0 {
		return
	}
	existing, err := p.allColumnsOf(ctx, c.part)
	for _, key := range keys {
		l := c.list(key)
		l.existing, l.matcher = existing, func(pattern string) func(string) bool {
			re, err := regexp.Compile("(?i)^(?:" + pattern + ")$") // the source's check refuses an invalid one
			return func(column string) bool { return err != nil || re.MatchString(column) }
		}
		l.mayComeLater = true
		l.advice = "Correct or remove the pattern. It must match the whole of schema.table.column, in a copied table."
		if err != nil {
			l.unlisted = "the source cannot list the excluded columns"
		}
		p.checkHiding(l)
	}
}

// allColumnsOf returns each schema.table.column of a source. The plan's own survey lacks the
// excluded columns, so it asks again.
func (p hidingCheck) allColumnsOf(ctx context.Context, part string) (columns []string, err error) {
	err = p.Next.End(part).Call(func(plugin *connectors.Plugin, resolved definition.Settings) error {
		surveyor, ok := plugin.NewSource().(connectors.Surveyor)
		if !ok {
			return nil
		}
		resolved = maps.Clone(resolved)
		delete(resolved, keyColumnExclude)
		delete(resolved, config.ColumnInclude)
		survey, err := surveyor.Survey(ctx, resolved)
		if err != nil {
			return err
		}
		p.NoteShapes(p.Next.End(part), survey.Tables)
		for _, t := range survey.Tables {
			columns = append(columns, fullColumnNames(t)...)
		}
		for _, name := range survey.ContextColumns {
			columns = append(columns, resolved[connectors.ContextTableKey]+"."+name)
		}
		return nil
	})
	return columns, err
}

func fullColumnNames(t connectors.SurveyedTable) (names []string) {
	for _, c := range t.Table.Columns {
		names = append(names, t.Table.Database+"."+t.Table.Name+"."+c.Name)
	}
	return names
}

// checkDocumentFields checks a list of database.collection.field. Only the collections are known.
func (p hidingCheck) checkDocumentFields(fields hidingList, tables []int) {
	var prefixes []string
	for _, i := range tables {
		t := p.surveyed[i].Table
		prefixes = append(prefixes, t.Database+"."+t.Name+".", t.Database+".*.", "*."+t.Name+".", "*.*.")
	}
	for _, name := range fields.names {
		l := fields
		l.names = []string{name}
		if slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(name, prefix) }) {
			l.unlisted = "documents have no fixed fields"
		} else {
			l.advice = "Correct or remove the name. It must begin with the database and the name of a copied collection."
			for _, i := range tables {
				l.existing = append(l.existing, p.out.Tables[i].Table+name[strings.LastIndexByte(name, '.'):])
			}
		}
		p.checkHiding(l)
	}
}

// checkTargetLists checks the lists in a target's config. The rows have passed all its steps.
func (p hidingCheck) checkTargetLists(t definition.Target) {
	c, tables := configLists{t.Name, t.Config, targetIn(p.Old.Spec, t.Name).Config}, p.tablesFor(t)
	p.checkTransformLists(c, tables, p.sendsChanges())

	excluded := c.list(keyFieldExclude)
	excluded.existing, excluded.unlisted = p.columnsIn(tables)
	excluded.matcher = func(name string) func(string) bool { // it may be TOPIC:COLUMN
		return matchesFold(name[strings.LastIndexByte(name, ':')+1:])
	}
	p.checkHiding(excluded)

	omitted := c.list(keyOmitColumns)
	omitted.matcher = matchesFold
	for _, i := range tables {
		names, _ := p.columnsIn([]int{i})
		for _, name := range names {
			omitted.existing = append(omitted.existing, p.out.Tables[i].Table+"."+name)
		}
	}
	omitted.unlisted = excluded.unlisted
	p.checkHiding(omitted)
}

// checkStepLists checks the lists in a step's config. The rows are the step's input.
func (p hidingCheck) checkStepLists(step definition.Step) {
	if step.Config[definition.TransformsKey] == "" {
		return
	}
	c := configLists{step.Label, step.Config, definition.Settings{}}
	for _, old := range p.Old.Route("", step.Owner) {
		for key, value := range old.Config {
			c.stored[key] = definition.JoinList(c.stored[key], value)
		}
	}
	p.checkTransformLists(c, p.tablesThrough(step), false)
}

// sendsChanges reports whether the sources' records are known to be changes, and not plain rows.
func (p hidingCheck) sendsChanges() bool {
	return !slices.ContainsFunc(p.Sources, func(s definition.Source) bool { return mayRetype(s.Config) })
}

// checkTransformLists checks Kafka Connect's MaskField and ReplaceField. getsChanges means that the
// first transform gets changes, whose columns are nested and so out of its reach.
func (p hidingCheck) checkTransformLists(c configLists, tables []int, getsChanges bool) {
	columns, unlisted := p.columnsIn(tables)
	getsChanges = getsChanges && c.next[config.ValueConverter] == ""
	for _, alias := range definition.SplitList(c.next[definition.TransformsKey]) {
		prefix := definition.TransformsKey + "." + alias + "."
		class, half, _ := strings.Cut(c.next[prefix+"type"], "$")
		class = class[strings.LastIndexByte(class, '.')+1:]
		for _, key := range hidingKeys[class] {
			l := c.list(prefix + key)
			l.existing, l.unlisted = slices.Concat(columns, envelopeMembers), unlisted
			l.mayComeLater = true
			if getsChanges && half != "Key" {
				l.existing, l.mayComeLater = envelopeMembers, false
				l.subject = "The transform " + alias + " gets whole changes, and cannot reach their columns. It names"
				l.absence = "a change has no such field"
				l.advice = "Use a step instead, such as mapping: row.without(\"NAME\")."
			}
			p.checkHiding(l)
		}
		switch {
		case class == "ExtractNewRecordState" && c.next[prefix+"add.fields"] == "":
			getsChanges = false
		case class == "MaskField", class == "ReplaceField" && c.next[prefix+"renames"] == "":
		case class != "Filter" && class != "RegexRouter":
			getsChanges, unlisted = false, "the fields behind the transform "+alias+" are unknown"
		}
	}
}
