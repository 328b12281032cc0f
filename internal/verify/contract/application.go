package contract

import (
	"context"

	"github.com/millrace/millrace/connectors"
)

// SourceSystemKey is the config key in which a target for an application gets the
// connectors.Endpoint.System of its sources.
const SourceSystemKey = "source.system"

// ApplicationTarget is a sink task whose copies can take an application over. Its methods only read
// the source, and can be repeated after any failure.
type ApplicationTarget interface {
	// AdviseApplication names the parts of the copies that an application would miss without
	// connectors.PurposeApplication. It does no I/O.
	AdviseApplication(config map[string]string, tables []connectors.SurveyedTable) []connectors.Finding
	// CheckSchema returns a plan's warnings on tools, privileges, and values that a chosen type cannot
	// hold. It changes nothing.
	CheckSchema(ctx context.Context, c Copies) ([]connectors.Finding, error)
	// CreateSchema creates missing copies by the source's own declarations, before the sink starts. It
	// leaves the other copies to the sink.
	CreateSchema(ctx context.Context, c Copies) error
	// FollowSchema applies the source's changes that rows need, but that its log lacks, such as a new
	// label of an enum. The sink may be running. It returns the statements that it has run.
	FollowSchema(ctx context.Context, c Copies) ([]string, error)
}

// InstalledSchemaKey is true in the config of a sink whose tables the application has installed.
// It is also the prefix of the other keys that describe such a schema.
const InstalledSchemaKey = "schema.installed"

// Installation describes the tables that a target has before the sink writes to it.
type Installation struct {
	// Tables are the existing copies that Millrace has not defined.
	Tables []string
	// OtherEngine means that source and target differ in engine. MySQL and MariaDB count as two.
	OtherEngine bool
	// Keys are the settings with which the sink fits these tables.
	Keys map[string]string
}

// InstallationFinder is an ApplicationTarget that can keep a schema which the application has
// installed.
type InstallationFinder interface {
	// FindInstallation only reads both databases.
	FindInstallation(ctx context.Context, c Copies) (Installation, error)
}
