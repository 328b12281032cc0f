package revision

import (
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// checkPinned refuses a spec that leaves out one of stored.Pipeline.Pinned. An operator or a script
// applies its file again without anybody reading the plan.
func checkPinned(old *stored.Pipeline, spec api.PipelineSpec) error {
	if len(old.Pinned) == 0 {
		return nil
	}
	var missing []string
	for _, change := range definition.Diff(old.Spec, spec) {
		if change.New != nil || change.Old == nil {
			continue
		}
		if setting := change.Key + ": " + *change.Old; slices.Contains(old.Pinned, setting) {
			missing = append(missing, setting)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return fault.New(fault.Invalid, "Pipeline %s has %s from before an upgrade, but the file lacks that. The "+
		"default could change or delete rows, so write this or another value into the file; see %s",
		spec.Name, definition.Enumerate(missing), shell.Command("millrace pipeline get", spec.Name))
}
