package stored

import "github.com/millrace/millrace/internal/pipeline/definition"

// ShownType returns the name of a source's type in a plan.
func (m Member) ShownType(declared string) string {
	if declared == definition.RecordText && m.AsSource().Records {
		return "text"
	}
	return declared
}
