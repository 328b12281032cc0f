package rollout

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// objectKeeper is a source that keeps objects on its server, such as a replication slot.
type objectKeeper interface {
	// HasObjects reports whether the objects exist.
	HasObjects(ctx context.Context, config map[string]string) (bool, error)
	// Sparing returns a config with which Clean leaves the objects that other connectors use, or
	// nil if it must remove nothing. It does no I/O.
	Sparing(config map[string]string, others []map[string]string) map[string]string
	// AbandonedObjects describes Millrace's objects on the server that none of some connectors
	// uses.
	AbandonedObjects(
		ctx context.Context, config map[string]string, users []map[string]string,
	) ([]connectors.Diagnosis, error)
}

func keeperOf(m stored.Member) (objectKeeper, bool) {
	p, ok := connectors.Lookup(m.Config[config.ConnectorClass])
	if !ok || p.Leaves == nil || p.NewSource == nil {
		return nil, false
	}
	keeper, ok := p.NewSource().(objectKeeper)
	return keeper, ok
}

// sourceCleaner removes the objects of former sources from their servers. It leaves those that a
// user has created, and those that another connector uses.
type sourceCleaner struct{ cluster stored.Cluster }

// A user who names a slot may have created it. A note records whether its source did.
func createdOwner(pipeline string) string { return pipeline + "/created" }

func createdNote(m stored.Member) string {
	var values []string
	for _, key := range m.AsSource().ObjectKeys {
		values = append(values, m.Config[key])
	}
	return fmt.Sprintf("%.8x", sha256.Sum256(fmt.Appendf(nil, "%q", values)))
}

// hasUsersName reports whether a source's objects have a name from its config, and not from
// Millrace.
func hasUsersName(m stored.Member) bool {
	keys := m.AsSource().ObjectKeys
	return len(keys) > 0 && !definition.IsObjectName(m.Config[keys[0]])
}

// noteCreations records whether the next sources will create their objects with users' names.
func (s sourceCleaner) noteCreations(ctx context.Context, old, next *stored.Pipeline) {
	for _, m := range next.With(api.RoleSource) {
		keeper, keeps := keeperOf(m)
		if !keeps || !hasUsersName(m) || slices.ContainsFunc(old.Members, m.SharesObjects) {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
		_ = m.Call(func(_ *connectors.Plugin, resolved definition.Settings) error {
			exists, err := keeper.HasObjects(ctx, resolved)
			note := connectors.Note{Name: createdNote(m)}
			if err == nil {
				note.Value = json.RawMessage(strconv.FormatBool(!exists))
			}
			return s.cluster.SaveNotes(ctx, createdOwner(next.Spec.Name), []connectors.Note{note})
		})
		cancel()
	}
}

// isUsers reports whether a user has created a source's objects. Without a note it assumes so,
// unless isForced is set.
func (s sourceCleaner) isUsers(ctx context.Context, pipeline string, m stored.Member, isForced bool) bool {
	if !hasUsersName(m) {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, stored.CleanTime)
	defer cancel()
	notes, err := s.cluster.SinkNotes(ctx, createdOwner(pipeline))
	note := string(notes[createdNote(m)])
	return err != nil || note == "false" || note == "" && !isForced
}

// free removes the objects of a pipeline's stopped sources, and describes those that stay. With
// isForced it also removes those of unknown origin. The error is that of the first source that has
// failed.
func (s sourceCleaner) free(
	ctx context.Context, pipeline string, sources []stored.Member, isForced bool,
) (left []api.Leftover, failure error) {
	lefts, errs := make([][]api.Leftover, len(sources)), make([]error, len(sources))
	var freeing sync.WaitGroup
	for i, m := range sources { // at once, because each server that hangs takes CleanTime
		freeing.Go(func() {
			if s.isUsers(ctx, pipeline, m, isForced) {
				lefts[i] = sourceLeftovers(m, "Millrace may not have created the source's slot, so it stays. ")
			} else if err := s.clean(ctx, m, sources); err != nil {
				errs[i] = fmt.Errorf("cannot clean the source %q: %w", m.Part, err)
				lefts[i] = sourceLeftovers(m, fmt.Sprintf("Cannot clean the source %q: %v. ", m.Part, err))
			}
		})
	}
	freeing.Wait()
	return slices.Concat(lefts...), cmp.Or(errs...)
}

// clean removes a source's objects, unless a connector uses them that is not among the leaving
// ones.
func (s sourceCleaner) clean(ctx context.Context, m stored.Member, leaving []stored.Member) error {
	if keeper, keeps := keeperOf(m); keeps {
		others := slices.DeleteFunc(s.cluster.ConnectorConfigs(), func(c map[string]string) bool {
			return slices.ContainsFunc(leaving, func(gone stored.Member) bool {
				return gone.Name == c[config.Name] && gone.SharesObjects(stored.Member{Config: c})
			})
		})
		m.Config = keeper.Sparing(m.Config, others)
	}
	if m.Config == nil {
		return nil
	}
	return cleanMember(ctx, m)
}

// sourceLeftovers describes the objects of a source, behind a sentence with the cause.
func sourceLeftovers(m stored.Member, cause string) (left []api.Leftover) {
	if p, ok := connectors.Lookup(m.Config[config.ConnectorClass]); ok && p.Leaves != nil {
		for _, d := range p.Leaves(m.Config) {
			left = append(left, api.Leftover{Message: cause + d.Message, Fix: d.Fix})
		}
	}
	return left
}

// FreeAfterCutover stops the sources of a pipeline whose cut-over has ended, and removes their
// objects. They never read again, and a pipeline back would fill their servers' disks with log.
func (s *Runner) FreeAfterCutover(ctx context.Context, name string) error {
	return s.Modify(ctx, name, func(p *stored.Pipeline) error {
		if !p.HasEndedCutover() {
			return nil
		}
		if err := s.drainer.stopSources(ctx, p); err != nil {
			return err
		}
		_, err := s.sources.free(ctx, name, p.With(api.RoleSource), false)
		return err
	})
}

// Abandoned describes the objects of Millrace that no connector of the cluster uses, on the servers
// of all sources. It leaves out a server that does not answer, which the status of its source
// names.
func (s *Runner) Abandoned(ctx context.Context) []api.Leftover {
	ctx, cancel := context.WithTimeout(ctx, releaseTime)
	defer cancel()
	users, asked := s.cluster.ConnectorConfigs(), map[string]bool{}
	found := make([][]connectors.Diagnosis, len(users))
	var asking sync.WaitGroup
	for i, c := range users {
		m := stored.Member{Config: c}
		keeper, keeps := keeperOf(m)
		if !keeps || asked[serverOf(m)] {
			continue
		}
		asked[serverOf(m)] = true
		asking.Go(func() {
			_ = m.Call(func(_ *connectors.Plugin, resolved definition.Settings) (err error) {
				found[i], err = keeper.AbandonedObjects(ctx, resolved, users)
				return err
			})
		})
	}
	asking.Wait()
	left := []api.Leftover{}
	for _, d := range slices.Concat(found...) {
		if !slices.ContainsFunc(left, func(l api.Leftover) bool { return l.Fix == d.Fix }) {
			left = append(left, api.Leftover{Message: d.Message, Fix: d.Fix})
		}
	}
	return left
}

// serverOf returns a text that is equal for sources that reach their objects in the same way.
func serverOf(m stored.Member) string {
	keys := m.AsSource().ObjectKeys
	if len(keys) == 0 {
		return m.Config[config.Name]
	}
	var values []string
	for _, key := range keys[1:] {
		values = append(values, m.Config[key])
	}
	return fmt.Sprintf("%q", values)
}
