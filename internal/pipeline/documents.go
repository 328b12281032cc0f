package pipeline

import (
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
)

// designsKey asks a source of documents for the indexes, options and views of its collections.
const designsKey = "table.designs.enabled"

// needsDesigns reports whether an application will run on a copy of a source's collections.
func (d *definition) needsDesigns(s source) bool {
	return s.endpoint.Source.Documents && slices.ContainsFunc(d.targets, func(t target) bool {
		return t.isForApplication() && t.endpoint.System == s.endpoint.System
	})
}

// checkDocuments names the copies that keep documents as extended JSON. A target that makes fields
// of the members has planned the type object.
func (p *planner) checkDocuments(t target, columns []copiedColumn) {
	var names []string
	for _, c := range columns {
		from := c.source.endpoint()
		isDocument := from.Source != nil && from.Source.Documents && c.Name == "doc"
		if isDocument && from.System != t.endpoint.System && c.targetType() != "object" {
			names = append(names, c.fullName())
		}
	}
	if len(names) > 0 {
		p.add(api.SeverityNote, t.Name, connectors.Finding{
			Code: connectors.CodeAnswersDiffer,
			Message: "MongoDB's dates, decimals and ids are objects of extended JSON, so plain filters miss them in " +
				enumerateColumns(names) + ".",
			Fix: "Cast the members $numberDecimal, $oid and $date. A date before 1970 or after 9999 has its " +
				"milliseconds in $date.$numberLong.",
		})
	}
}
