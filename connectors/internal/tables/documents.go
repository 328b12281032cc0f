package tables

import "github.com/millrace/millrace/connectors"

// DocumentsAsText returns the finding of a collection whose column doc is no longer JSON after a step.
func DocumentsAsText(table string) connectors.Finding {
	return connectors.Finding{
		Code: connectors.CodeAnswersDiffer, Table: table, Action: connectors.ActionReload,
		Message: "Column doc of " + table + " is not JSON after the steps, so filters on its members find nothing",
		Fix:     "let the step return JSON, as with Json(text) in Python or json.RawMessage in Go",
	}
}
