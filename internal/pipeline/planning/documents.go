package planning

import (
	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/expansion"
)

// checkDocuments names the copies that keep documents as extended JSON. A target that makes fields
// of the members has planned the type object.
func (p answerCheck) checkDocuments() {
	var names []string
	for _, c := range p.columns {
		from := c.source.Endpoint()
		isDocument := from.Source != nil && from.Source.Documents && c.Name == "doc"
		if isDocument && from.System != p.target.Endpoint.System && c.targetType() != "object" {
			names = append(names, c.fullName())
		}
	}
	if len(names) > 0 {
		p.add(api.SeverityNote, p.target.Name, connectors.Finding{
			Code: connectors.CodeAnswersDiffer,
			Message: "MongoDB's dates, decimals and ids are objects of extended JSON, so plain filters miss them in " +
				expansion.EnumerateColumns(names) + ".",
			Fix: "Cast the members $numberDecimal, $oid and $date. A date before 1970 or after 9999 has its " +
				"milliseconds in $date.$numberLong.",
		})
	}
}
