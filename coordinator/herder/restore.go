package herder

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/pipeline/stored"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// reconcileBackup returns the image of a backup as it must be restored, with notes for the user. No
// pipeline may start with an older definition than that of its offsets and copies.
func (bm *BackupManager) reconcileBackup(
	ctx context.Context, backup *commandv1.Image,
) (_ *commandv1.Image, notes []string, _ error) {
	if len(backup.Pipelines) == 0 {
		return backup, nil, nil
	}
	latest, err := bm.fingerprints.read(ctx, backup.GetCluster().GetClusterId())
	if err != nil {
		return nil, nil, fault.New(fault.Unavailable, "Nothing was restored, because Kafka must first tell which "+
			"pipelines have changed after the backup: %v", err)
	}
	live, err := bm.leader.Image(ctx)
	if err != nil {
		return nil, nil, err
	}
	r := &restoration{image: backup, latest: latest}
	if err := r.convertPipelines(); err != nil {
		return nil, nil, err
	}
	if err := r.keepLater(live); err != nil {
		return nil, nil, err
	}
	err = r.holdOutdated()
	return r.image, r.notes, err
}

// restoration is an image that is about to be restored.
type restoration struct {
	image *commandv1.Image
	// latest has the fingerprints of the definitions that ran last, by pipeline.
	latest map[string]stored.Fingerprint
	notes  []string
}

func (r *restoration) notef(format string, args ...any) {
	r.notes = append(r.notes, fmt.Sprintf(format, args...))
}

// keepLater takes the changed pipelines from the live image, if that is of the backup's own cluster.
func (r *restoration) keepLater(live *commandv1.Image) error {
	if live.GetCluster().GetClusterId() != r.image.GetCluster().GetClusterId() {
		return nil
	}
	before, err := state.FromImage(r.image)
	if err != nil {
		return err
	}
	now, err := state.FromImage(live)
	if err != nil {
		return err
	}
	for _, p := range pipelinesOf(now, "") {
		if p.Outdated != nil {
			continue
		}
		name := p.Spec.Name
		r.latest[name] = fingerprintOf(now, p)
		for _, old := range pipelinesOf(before, name) {
			if !fingerprintOf(before, old).Equal(r.latest[name]) {
				r.take(live, name, func(c string) bool { return before.PipelineOf(c) == name || now.PipelineOf(c) == name })
				r.notef("Pipeline %s has changed after the backup, and keeps its later definition and functions. "+
					"To go back, use millrace apply or millrace function rollback.", name)
			}
		}
	}
	return nil
}

// take replaces a pipeline, with its connectors and functions, by that of another image.
func (r *restoration) take(from *commandv1.Image, name string, isMember func(connector string) bool) {
	to := r.image
	to.Pipelines = exchange(to.Pipelines, from.Pipelines, func(p *commandv1.Pipeline) bool { return p.Name == name })
	to.Connectors = exchange(to.Connectors, from.Connectors, func(c *commandv1.ConnectorImage) bool {
		return isMember(c.Name)
	})
	to.Assignments = exchange(to.Assignments, from.Assignments, func(a *commandv1.AssignmentImage) bool {
		return isMember(a.GetUnit().GetConnector())
	})
	to.Voided = exchange(to.Voided, from.Voided, func(v *commandv1.VoidedImage) bool { return isMember(v.Connector) })
	to.Functions = exchange(to.Functions, from.Functions, func(f *commandv1.Function) bool {
		_, isCalled := r.latest[name].Functions[f.Name]
		return isCalled
	})
}

// exchange replaces the selected items of a list by the selected items of another.
func exchange[T any](list, other []T, selected func(T) bool) []T {
	list = slices.DeleteFunc(list, selected)
	for _, item := range other {
		if selected(item) {
			list = append(list, item)
		}
	}
	return list
}

// holdOutdated stops and marks the pipelines whose definitions are not the latest.
func (r *restoration) holdOutdated() error {
	s, err := state.FromImage(r.image)
	if err != nil {
		return err
	}
	for _, p := range pipelinesOf(s, "") {
		own := fingerprintOf(s, p)
		latest, known := r.latest[p.Spec.Name]
		if !known {
			r.notef("Kafka does not tell whether pipeline %s has changed after the backup. If it has, apply its "+
				"latest file now.", p.Spec.Name)
		}
		if !known || own.Equal(latest) {
			continue
		}
		for name := range latest.Functions { // the latest file may call further functions of the backup
			f, _ := s.Function(name)
			own.Functions[name] = runningVersion(f)
		}
		if err := r.hold(p.AsOutdated(own, latest)); err != nil {
			return err
		}
	}
	for _, name := range slices.Sorted(maps.Keys(r.latest)) {
		if !r.latest[name].Deleted && len(pipelinesOf(s, name)) == 0 {
			r.notef("Pipeline %s is not in the backup. Create it again, or remove its topics and replication slots.", name)
		}
	}
	return nil
}

// hold puts an outdated pipeline into the image.
func (r *restoration) hold(p *stored.Pipeline) error {
	spec, err := encodeSpec(p)
	if err != nil {
		return err
	}
	for _, stored := range r.image.Pipelines {
		if stored.Name == p.Spec.Name {
			stored.Spec = spec
		}
	}
	for _, c := range r.image.Connectors {
		if slices.ContainsFunc(p.Members, func(m stored.Member) bool { return m.Name == c.Name }) {
			c.TargetState, c.TaskConfigs, c.PlannedIndex = commandv1.TargetState_TARGET_STATE_STOPPED, nil, 0
		}
	}
	r.notef("%v", p.RefuseWhileChanging())
	return nil
}
