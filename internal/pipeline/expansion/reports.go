package expansion

import (
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// addReportKeys gives the topic of the reports to each connector that calls a target's function.
func (x *expansion) addReportKeys() {
	if len(x.Spec.Reports) == 0 {
		return
	}
	for _, m := range x.members {
		if prefix, calls := m.TargetFunctionPrefix(); calls {
			m.Config[prefix+transform.ReportsTopic] = definition.ReportsTopic(x.TopicPrefix, x.Spec.Name)
			m.Config[prefix+transform.ReportsTarget] = m.Part
		}
	}
}
