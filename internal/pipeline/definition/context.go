package definition

import (
	"cmp"
	"strings"

	"github.com/millrace/millrace/connectors"
)

// The context of a transaction is a header, which passes no step. So the source leaves out the
// columns that a mapping masks in the context table, and the plan names the other steps.

var managedContextKeys = Settings{
	connectors.ContextTableKey: "context", connectors.ContextPrefixKey: "context", connectors.ContextExcludeKey: "context",
}

// checkContext checks a source's field context.
func (s Source) checkContext(path string) error {
	own := Settings{}
	for key := range managedContextKeys {
		if value, set := s.Config[key]; set {
			own[key] = value
		}
	}
	if err := checkManaged(path, own, managedContextKeys); err != nil || s.Context == nil {
		return err
	}
	c, path := s.Context, path+".context"
	needsSchema := s.Endpoint.Source.Records || s.homeSchema() == ""
	switch {
	case !s.HasKey(connectors.ContextTableKey):
		return invalid(path, "only databases have transactions with a context")
	case c.Table == "" && c.Prefix == "":
		return invalid(path, "the context needs table or prefix")
	case c.Prefix != "" && !s.HasKey(connectors.ContextPrefixKey):
		return invalid(path+".prefix", "only PostgreSQL has messages with a prefix; use table instead")
	case strings.HasPrefix(c.Table, ".") || strings.HasSuffix(c.Table, "."):
		return invalid(path+".table", "write the name as table or schema.table")
	case c.Table != "" && needsSchema && !strings.Contains(c.Table, "."):
		return invalid(path+".table", "the source has several schemas, so write the name as schema.table")
	}
	return cmp.Or(checkText(path+".table", c.Table), checkText(path+".prefix", c.Prefix),
		each(path+".exclude", c.Exclude, checkText))
}

// ContextTable returns the context table as schema.table, or "".
func (s Source) ContextTable() string {
	switch {
	case s.Context == nil || s.Context.Table == "":
		return ""
	case strings.Contains(s.Context.Table, "."):
		return s.Context.Table
	}
	return s.homeSchema() + "." + s.Context.Table
}
