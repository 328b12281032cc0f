package pipeline

import "slices"

// designsKey asks a source of documents for the indexes, options and views of its collections.
const designsKey = "table.designs.enabled"

// needsDesigns reports whether an application will run on a copy of a source's collections.
func (d *definition) needsDesigns(s source) bool {
	return s.endpoint.Source.Documents && slices.ContainsFunc(d.targets, func(t target) bool {
		return t.isForApplication() && t.endpoint.System == s.endpoint.System
	})
}
