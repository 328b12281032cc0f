package planning

import (
	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/expansion"
)

// checkEnums names the columns whose values are numbers for a step or an audit log.
func (p *planRun) checkEnums() {
	readers := p.EnumNumberReaders()
	var columns []string
	for _, s := range p.surveyed {
		for _, c := range s.Table.Columns {
			if c.Family == record.FamilyEnum || c.Family == record.FamilySet {
				columns = append(columns, s.Table.Database+"."+s.Table.Name+"."+c.Name)
			}
		}
	}
	if len(columns) == 0 {
		return
	}
	for _, reader := range readers {
		p.add(api.SeverityWarning, reader, connectors.Finding{
			Code: connectors.CodeValuesChanged, Fix: definition.EnumsFix,
			Message: "It gets numbers for the ENUM and SET values of " + expansion.EnumerateColumns(columns) + ".",
		})
	}
}
