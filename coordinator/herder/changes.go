package herder

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/millrace/millrace/coordinator/author"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// changesMost is how many changes one answer has.
const changesMost = 1000

// kinds are REST's names of changes.
var kinds = map[commandv1.ChangeKind]string{
	commandv1.ChangeKind_CHANGE_KIND_CREATED:          "created",
	commandv1.ChangeKind_CHANGE_KIND_CONFIG:           "config",
	commandv1.ChangeKind_CHANGE_KIND_DELETED:          "deleted",
	commandv1.ChangeKind_CHANGE_KIND_STATE:            "state",
	commandv1.ChangeKind_CHANGE_KIND_RESTARTED:        "restarted",
	commandv1.ChangeKind_CHANGE_KIND_OFFSETS:          "offsets",
	commandv1.ChangeKind_CHANGE_KIND_FUNCTION:         "function",
	commandv1.ChangeKind_CHANGE_KIND_FUNCTION_DELETED: "function_deleted",
	commandv1.ChangeKind_CHANGE_KIND_DRAINED:          "drained",
	commandv1.ChangeKind_CHANGE_KIND_UNDRAINED:        "undrained",
	commandv1.ChangeKind_CHANGE_KIND_NODE_REMOVED:     "node_removed",
	commandv1.ChangeKind_CHANGE_KIND_RESTORED:         "restored",
	commandv1.ChangeKind_CHANGE_KIND_PIPELINE:         "pipeline",
}

// ChangeHistory lists and undoes the changes of users, and copies them to Kafka.
type ChangeHistory struct {
	cluster    clusterView
	leader     proposer
	kafka      *kafkaAccess
	optional   optionalCluster
	connectors *ConnectorManager
	validator  *ConfigValidator
	notices    *connectorNotices
	claims     *claims
	drain      func(ctx context.Context, worker string, drained bool) error
}

// Changes returns what users changed, newest first.
func (ch *ChangeHistory) Changes(q api.ChangesQuery) *api.Changes {
	var all []*commandv1.Change
	ch.cluster.View(func(s *state.State) { all = s.History() })
	limit := min(cmp.Or(max(q.Limit, 0), 100), changesMost)
	out := &api.Changes{Changes: []api.Change{}}
	for _, c := range slices.Backward(all) {
		if q.Name != "" && c.Name != q.Name || q.Before > 0 && c.Index >= q.Before {
			continue
		}
		if len(out.Changes) == limit {
			out.More = true
			break
		}
		out.Changes = append(out.Changes, changeOf(c))
	}
	return out
}

func changeOf(c *commandv1.Change) api.Change {
	a := c.GetAuthor()
	out := api.Change{
		ID: c.Index, AtUnixMS: c.AtUnixMs, User: a.GetUser(), Node: a.GetNode(), Address: a.GetAddress(),
		Kind: cmp.Or(kinds[c.Kind], "other"), Name: c.Name, Diff: config.Diff(c.Before, c.After), Detail: c.Detail,
		Undoes: a.GetUndoes(), Undoable: undoable(c),
	}
	if c.Kind == commandv1.ChangeKind_CHANGE_KIND_FUNCTION || c.Kind == commandv1.ChangeKind_CHANGE_KIND_FUNCTION_DELETED {
		// Diff hides unknown keys. The state records only a function's versions and scale, never its settings.
		for _, d := range out.Diff {
			if d.Old != nil {
				*d.Old = c.Before[d.Key]
			}
			if d.New != nil {
				*d.New = c.After[d.Key]
			}
		}
	}
	if c.StateBefore != c.StateAfter && c.Kind == commandv1.ChangeKind_CHANGE_KIND_STATE {
		before, after := targetName(c.StateBefore), targetName(c.StateAfter)
		out.Diff = []api.KeyChange{{Key: "state", Old: &before, New: &after}}
	}
	return out
}

func targetName(t commandv1.TargetState) string {
	return strings.TrimPrefix(t.String(), "TARGET_STATE_")
}

// undoable reports whether changes of the kind can be taken back.
func undoable(c *commandv1.Change) bool {
	switch c.Kind {
	case commandv1.ChangeKind_CHANGE_KIND_CREATED, commandv1.ChangeKind_CHANGE_KIND_CONFIG,
		commandv1.ChangeKind_CHANGE_KIND_DELETED, commandv1.ChangeKind_CHANGE_KIND_STATE,
		commandv1.ChangeKind_CHANGE_KIND_DRAINED, commandv1.ChangeKind_CHANGE_KIND_UNDRAINED:
		return true
	default:
		return false
	}
}

// undoing is a change that is to be taken back: what that means, and what does it.
type undoing struct {
	api.Undo
	run func(ctx context.Context) error
}

// Undo takes a change back, or with back returns to the config that it left. Without a request it only tells what that
// means.
func (ch *ChangeHistory) Undo(ctx context.Context, id uint64, back bool, do *api.UndoRequest) (*api.Undo, error) {
	var change *commandv1.Change
	var now *state.Connector
	var drained bool
	later := 0 // changes of the same config since
	ch.cluster.View(func(s *state.State) {
		for _, c := range s.History() {
			switch {
			case c.Index == id:
				change = c
			case change != nil && c.Name == change.Name && c.Kind == commandv1.ChangeKind_CHANGE_KIND_CONFIG:
				later++
			}
		}
		now, _ = s.Connector(change.GetName())
		drained = s.Drained(change.GetName())
	})
	if change == nil {
		return nil, fault.New(fault.NotFound, "The history has no change %d: it keeps only the latest ones", id)
	}
	u := &undoing{
		Change: id, Name: change.Name, Action: "none", Text: []string{}, Diff: []api.KeyChange{}, Problems: []string{},
		State: configIndex(now),
	}
	switch {
	case change.Kind == commandv1.ChangeKind_CHANGE_KIND_DRAINED,
		change.Kind == commandv1.ChangeKind_CHANGE_KIND_UNDRAINED:
		ch.undoDrain(u, change, drained)
	case change.Kind == commandv1.ChangeKind_CHANGE_KIND_STATE && !back:
		ch.undoState(u, change, now)
	case change.Kind == commandv1.ChangeKind_CHANGE_KIND_CREATED && !back:
		ch.undoCreation(u, now)
	case back && len(change.After) > 0 && undoable(change):
		ch.putBack(ctx, u, now, change.After, change.StateAfter, later)
	case !back && len(change.Before) > 0 && undoable(change):
		if change.Kind == commandv1.ChangeKind_CHANGE_KIND_DELETED && now != nil {
			u.Problems = append(u.Problems, "A new connector "+now.Name+" exists.")
			break
		}
		ch.putBack(ctx, u, now, change.Before, change.StateBefore, later)
	default:
		u.Problems = append(u.Problems, "Changes of this kind cannot be undone.")
	}
	if do == nil {
		return &u.Undo, nil
	}
	switch {
	case do.State != 0 && do.State != u.State:
		return nil, fault.New(fault.Conflict, "Connector %s has changed since the preview: check the preview again", change.Name)
	case len(u.Problems) > 0:
		return nil, fault.New(fault.Conflict, "Change %d cannot be undone: %s", id, strings.Join(u.Problems, "\n"))
	case u.run == nil:
		return &u.Undo, nil
	}
	by := &commandv1.Author{}
	if a := author.Of(ctx); a != nil {
		by = proto.CloneOf(a)
	}
	by.Undoes = id
	return &u.Undo, u.run(author.With(ctx, by))
}

func configIndex(c *state.Connector) uint64 {
	if c == nil {
		return 0
	}
	return c.ConfigIndex
}

func (ch *ChangeHistory) undoDrain(u *undoing, change *commandv1.Change, drained bool) {
	wanted := change.Kind == commandv1.ChangeKind_CHANGE_KIND_UNDRAINED
	if drained == wanted {
		u.Text = append(u.Text, "Nothing to do: the worker is already in this state.")
		return
	}
	u.Action, u.Text = "undrain", append(u.Text, "The cluster assigns tasks to the worker again.")
	if wanted {
		u.Action, u.Text = "drain", []string{"The worker's tasks move to other workers, and it gets no new ones."}
	}
	u.run = func(ctx context.Context) error { return ch.drain(ctx, change.Name, wanted) }
}

func (ch *ChangeHistory) undoState(u *undoing, change *commandv1.Change, now *state.Connector) {
	switch {
	case now == nil:
		u.Problems = append(u.Problems, "The connector was deleted.")
	case now.Target == change.StateBefore:
		u.Text = append(u.Text, "Nothing to do: the connector is already in this state.")
	default:
		u.Action = "state"
		is, will := targetName(now.Target), targetName(change.StateBefore)
		u.Text = append(u.Text, fmt.Sprintf("The connector's state changes from %s to %s.", is, will))
		u.Diff = []api.KeyChange{{Key: "state", Old: &is, New: &will}}
		u.run = func(ctx context.Context) error { return ch.connectors.SetTarget(ctx, change.Name, change.StateBefore) }
	}
}

func (ch *ChangeHistory) undoCreation(u *undoing, now *state.Connector) {
	if now == nil {
		u.Text = append(u.Text, "Nothing to do: the connector is already deleted.")
		return
	}
	u.Action, u.Diff = "delete", config.Diff(now.Config, nil)
	u.Text = append(u.Text, "The connector is deleted. Its topics and offsets stay.")
	u.run = func(ctx context.Context) error { return ch.connectors.Delete(ctx, now.Name) }
}

// putBack gives a connector an earlier config, or creates it again with one.
func (ch *ChangeHistory) putBack(
	ctx context.Context, u *undoing, now *state.Connector, wanted map[string]string, target commandv1.TargetState,
	later int,
) {
	if now != nil && maps.Equal(now.Config, wanted) {
		u.Text = append(u.Text, "Nothing to do: the connector already has this config.")
		return
	}
	if p, err := requested(wanted); err != nil {
		u.Problems = append(u.Problems, err.Error())
	} else {
		problems, _ := ch.validator.inspect(ctx, p, pluginRequest{Config: wanted})
		for _, x := range append(problems, ch.validator.noFunction(p, wanted)...) {
			u.Problems = append(u.Problems, x.Message)
		}
	}
	if now == nil {
		u.Action, u.Diff = "create", config.Diff(nil, wanted)
		u.Text = append(u.Text, fmt.Sprintf("The connector is created again, in the state %s.", targetName(target)))
		if left := <-ch.notices.earlier(ctx, u.Name, wanted); left != "" {
			u.Text = append(u.Text, left)
		} else {
			u.Text = append(u.Text, "The connector has no stored offsets. It starts from the beginning, so records can be repeated.")
		}
		u.run = func(ctx context.Context) error {
			_, err := ch.connectors.Create(ctx, u.Name, wanted, targetName(target))
			return err
		}
		return
	}
	u.Action, u.Diff = "config", config.Diff(now.Config, wanted)
	u.Text = append(u.Text, "The tasks restart with this config.")
	if later > 0 {
		u.Text = append(u.Text, fmt.Sprintf("Later changes of the config are undone, too: %d.", later))
	}
	u.run = func(ctx context.Context) error {
		if err := ch.claims.free(ctx, u.Name); err != nil {
			return err
		}
		put := &commandv1.PutConnector{Name: u.Name, Config: wanted, ExpectedConfigIndex: now.ConfigIndex}
		r, err := ch.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_PutConnector{PutConnector: put}})
		switch {
		case err != nil:
			return err
		case errors.Is(r.Err, state.ErrStaleConfig), errors.Is(r.Err, state.ErrConnectorNotFound):
			return fault.New(fault.Conflict, "Another user has just changed connector %s: check the preview again", u.Name)
		case r.Err != nil:
			return refused(r.Err, wanted)
		}
		return nil
	}
}
