package filesink

import "github.com/millrace/millrace/connectors"

var _ connectors.Archiver = (*task)(nil)

// KeepsPast implements connectors.Archiver. Files are a log of all changes.
func (*task) KeepsPast(map[string]string) bool { return true }
