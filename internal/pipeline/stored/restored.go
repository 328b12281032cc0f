package stored

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/pipeline/definition"
)

// Fingerprint identifies the definition of a pipeline, and has no secrets. The leader keeps the
// latest one in Kafka, where it outlives the cluster. So a restore knows whether the offsets and
// copies belong to the definition in its backup. Later releases read it: only add fields.
type Fingerprint struct {
	Digest string `json:"digest"`
	// Connectors has the input topics of each connector.
	Connectors map[string]string `json:"connectors"`
	// Functions has the Cluster.FunctionVersion of each function that the pipeline calls.
	Functions map[string]string `json:"functions,omitempty"`
	CutOver   bool              `json:"cut_over,omitempty"`
	Deleted   bool              `json:"deleted,omitempty"`
}

// Fingerprint returns the pipeline's fingerprint, given the versions of its functions.
func (p *Pipeline) Fingerprint(functions map[string]string) Fingerprint {
	f := Fingerprint{
		Connectors: map[string]string{}, Functions: functions, CutOver: p.CutOver,
		Deleted: p.Intent != nil && p.Intent.Stage == StageDelete,
	}
	spec, _ := json.Marshal(definition.HideSecrets(p.Spec)) // it has only text and numbers
	text := fmt.Appendln(spec, p.Skipped)
	for _, m := range p.Members {
		f.Connectors[m.Name] = m.Config[config.Topics]
		// The requests also reveal a change of a hidden value that affects rows.
		text = fmt.Appendln(text, m.Name, m.Config[connectors.ReloadRequestsKey])
	}
	f.Digest = fmt.Sprintf("%x", sha256.Sum256(text))
	return f
}

// Equal reports whether two fingerprints are of the same definition and functions.
func (f Fingerprint) Equal(other Fingerprint) bool {
	return f.sameDefinition(other) && maps.Equal(f.Functions, other.Functions)
}

func (f Fingerprint) sameDefinition(other Fingerprint) bool {
	return f.Digest == other.Digest && f.CutOver == other.CutOver && f.Deleted == other.Deleted
}

// Outdated marks a restored pipeline that has changed after its backup. It stays stopped, because
// the backup's definition could unmask values or miss tables.
type Outdated struct {
	Backup Fingerprint `json:"backup"`
	Latest Fingerprint `json:"latest"`
	// States are those of the connectors in the backup.
	States States `json:"states"`
}

// AsOutdated returns a pipeline of a backup as it must be restored if its fingerprint is not the latest.
func (p *Pipeline) AsOutdated(backup, latest Fingerprint) *Pipeline {
	held := *p
	held.Outdated = &Outdated{Backup: backup, Latest: latest, States: p.WantedStates()}
	held.Intent, held.CutoverRequest, held.CutOver = nil, nil, p.CutOver || latest.CutOver
	held.Members = AllStopped(p.Members)
	return &held
}

// WantedStates returns the states of the connectors, apart from a stop for a change or a restore.
func (p *Pipeline) WantedStates() States {
	switch {
	case p.Outdated != nil:
		return p.Outdated.States
	case p.Intent != nil && p.Intent.Stage == StageStop:
		return p.Intent.Before
	case p.Intent != nil && p.Intent.Stage == StageStart:
		return p.Intent.After
	}
	return p.States()
}

// OlderFunctions returns the functions of the backup that have had another version since.
func (o *Outdated) OlderFunctions() []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(o.Latest.Functions)), func(name string) bool {
		return o.Backup.Functions[name] == o.Latest.Functions[name]
	})
}

// HasLost reports whether a connector of a source or target was replaced after the backup. Its
// offsets and topics are gone then, or far behind.
func (p *Pipeline) HasLost(part string) bool {
	return p.Outdated != nil && slices.ContainsFunc(MembersOf(p.Members, part), func(m Member) bool {
		topics, exists := p.Outdated.Latest.Connectors[m.Name]
		return p.Outdated.Latest.Deleted || !exists || topics != m.Config[config.Topics]
	})
}

// RefuseOutdated returns a conflict with advice if the pipeline is outdated.
func (p *Pipeline) RefuseOutdated() error {
	o, name := p.Outdated, p.Spec.Name
	if o == nil {
		return nil
	}
	cause, fix := "has changed", "Run millrace apply with its latest file, which loads the tables again"
	remove := "Run " + shell.Command("millrace pipeline delete", name)
	deploy := "Deploy the latest code and settings of function " + definition.Enumerate(o.OlderFunctions())
	switch {
	case p.CutOver:
		return fault.New(fault.Conflict, "Pipeline %s has had a cut-over, and stays stopped after the restore. %s",
			name, remove)
	case o.Latest.Deleted:
		cause, fix = "was deleted", remove
	case o.Backup.sameDefinition(o.Latest):
		cause = "got another version of a function"
		fix = deploy + ". The pipeline then continues; if the code is not exactly the same, also apply its file"
	case len(o.OlderFunctions()) > 0:
		fix = deploy + " first. " + fix
	}
	fix += ". To overwrite the copies by the backup's definition instead, run " +
		shell.Command("millrace pipeline reload", name)
	if !p.CanReload() {
		fix += ". That reload misses the undelivered records of a source that cannot be read again"
	}
	return fault.New(fault.Conflict, "Pipeline %s %s after the restored backup was made, so it stays stopped. %s",
		name, cause, fix)
}
