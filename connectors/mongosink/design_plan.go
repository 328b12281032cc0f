package mongosink

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/mongodesign"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/verify/contract"
)

func isForApplication(config map[string]string) bool {
	return strings.EqualFold(strings.TrimSpace(config[tables.Purpose]), connectors.PurposeApplication)
}

// designOf returns an empty design for a table that has none.
func designOf(def *connectors.TableDefinition) (d mongodesign.Design) {
	if def != nil {
		d, _ = mongodesign.Decode(def.Design) // Describe reports damage
	}
	return d
}

// listParts names the parts of a design.
func listParts(d mongodesign.Design) (parts []string) {
	for _, index := range d.Indexes {
		parts = append(parts, "index "+mongodesign.Name(index))
	}
	for _, option := range d.Options {
		parts = append(parts, "option "+option.Key)
	}
	for _, view := range d.Views {
		parts = append(parts, "view "+mongodesign.Name(view))
	}
	return parts
}

// AdviseApplication lists the indexes, options and views that only copies for an application get.
func (*task) AdviseApplication(config map[string]string, surveyed []connectors.SurveyedTable) []connectors.Finding {
	var lists []string
	for _, t := range surveyed {
		if parts := listParts(designOf(t.Definition)); len(parts) > 0 {
			lists = append(lists, fmt.Sprintf("%s.%s: %s", t.Table.Database, t.Table.Name, strings.Join(parts, ", ")))
		}
	}
	if len(lists) == 0 {
		return nil
	}
	fix := "To get them, use --for application or for: application."
	if tables.FollowingOf(config).Merge {
		fix = "Create them yourself. They may not hold across merged shards."
	}
	return []connectors.Finding{{
		Code: connectors.CodeAnswersDiffer, Fix: fix,
		Message: "The copies lack the source's indexes, options and views. " + strings.Join(lists, "; ") + ".",
	}}
}

// warn returns a plan's warnings for an application.
func (d *designer) warn(surveyed []connectors.SurveyedTable) (found []connectors.Finding) {
	if !d.enabled {
		return d.m.AdviseApplication(d.m.tc.Config, surveyed)
	}
	copied, validates := map[string]bool{}, false
	for _, t := range surveyed {
		design := designOf(t.Definition)
		validates = validates || mongodesign.Get(design.Options, "validator") != nil
		copied[t.Table.Database+"."+t.Table.Name] = true
		for _, view := range design.Views {
			copied[t.Table.Database+"."+mongodesign.Name(view)] = true
		}
	}
	for _, t := range surveyed {
		for _, view := range designOf(t.Definition).Views {
			isCopied := func(name string) bool { return copied[t.Table.Database+"."+name] }
			if missing := slices.DeleteFunc(mongodesign.Inputs(view), isCopied); len(missing) > 0 {
				found = append(found, connectors.Finding{
					Code: connectors.CodeAnswersDiffer, Fix: "Add the collection to the target's tables.",
					Message: fmt.Sprintf("View %s reads %s, which the target does not get.", mongodesign.Name(view), missing[0]),
				})
			}
		}
	}
	if d.m.v.String(contract.SourceSystemKey) != "mongodb" {
		found = append(found, connectors.Finding{
			Code: connectors.CodeNoEffect, Fix: "Create the application's indexes yourself.",
			Message: "for: application brings indexes, options and views only from MongoDB.",
		})
	}
	if validates && !d.m.bypass {
		found = append(found, connectors.Finding{
			Code: connectors.CodeMissingPrivilege, Fix: grantFix,
			Message: "The user may not bypass validators. If one refuses a document of the source, it will only warn.",
		})
	}
	return found
}
