package herder

import (
	"fmt"
	"time"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/upgrade"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// Conversions returns a command for each stored pipeline that lacks the present format. It does no I/O.
func Conversions(s *state.State) (commands []*commandv1.Command, _ error) {
	for _, entry := range s.Pipelines() {
		if !upgrade.NeedsConversion(entry.Spec) {
			continue
		}
		converted := upgrade.Convert(pipelinesOf(s, entry.Name)[0], entry.Spec, storedEdits{s})
		command, err := putCommand(converted, "")
		if err != nil {
			return nil, fmt.Errorf("cannot convert pipeline %s: %w", entry.Name, err)
		}
		commands = append(commands, command)
	}
	return commands, nil
}

// storedEdits implements stored.EditHistory with the times that the state has.
type storedEdits struct{ state *state.State }

func (e storedEdits) EditTimes(name string) stored.EditTimes {
	c, exists := e.state.Connector(name)
	if !exists {
		return stored.EditTimes{}
	}
	configMS := changeLog(e.state.History()).configTime(e.state.PipelineOf(name), c)
	return stored.EditTimes{CreatedMS: c.CreatedMS, ConfigMS: configMS}
}

// convertPipelines gives the pipelines in the image of a backup the present format.
func (r *restoration) convertPipelines() error {
	s, err := state.FromImage(r.image)
	if err != nil {
		return err
	}
	commands, err := Conversions(s)
	if err != nil {
		return err
	}
	for _, command := range commands {
		name := command.GetPutPipeline().GetPipeline().GetName()
		before := fingerprintOf(s, pipelinesOf(s, name)[0])
		command.ProposedUnixMs = time.Now().UnixMilli()
		// Apply adds the cluster's base to the index of Raft's log.
		if result := s.Apply(s.Index()+1-s.Cluster().GetIndexBase(), command); result.Err != nil {
			r.notef("Pipeline %s is damaged in the backup: %v. Delete it, and create it again.", name, result.Err)
			continue
		}
		// The lost cluster may have ended before the conversion, which changes the digest but is no edit.
		if latest, known := r.latest[name]; known && latest.Digest == before.Digest {
			latest.Digest = fingerprintOf(s, pipelinesOf(s, name)[0]).Digest
			r.latest[name] = latest
		}
	}
	r.image = s.Image()
	return nil
}
