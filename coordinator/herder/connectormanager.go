package herder

import (
	"context"
	"errors"
	"maps"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// states of REST's initial_state.
var states = map[string]commandv1.TargetState{
	"": commandv1.TargetState_TARGET_STATE_RUNNING, "RUNNING": commandv1.TargetState_TARGET_STATE_RUNNING,
	"PAUSED": commandv1.TargetState_TARGET_STATE_PAUSED, "STOPPED": commandv1.TargetState_TARGET_STATE_STOPPED,
}

// connectorLeader is the part of Cluster that stores connectors and reaches their tasks.
type connectorLeader interface {
	proposer
	Restart(ctx context.Context, units []state.UnitID) error
	Signal(ctx context.Context, u state.UnitID, kind, data string) error
}

// ConnectorManager creates, changes, restarts and deletes connectors.
type ConnectorManager struct {
	cluster   clusterView
	leader    connectorLeader
	validator *ConfigValidator
	status    *StatusReader
	notices   *connectorNotices
	claims    *claims
	pipelines *pipeline.Service
}

// Create makes a connector.
func (cm *ConnectorManager) Create(
	ctx context.Context, name string, given map[string]string, initial string,
) (*api.ConnectorInfo, error) {
	name = strings.TrimSpace(name)
	target, ok := states[strings.ToUpper(initial)]
	if !ok {
		return nil, fault.New(fault.Invalid, "initial_state is %q, but must be RUNNING, PAUSED or STOPPED", initial)
	}
	given, err := named(name, given)
	if err != nil {
		return nil, err
	}
	earlier := cm.notices.earlier(ctx, name, given)
	if err := cm.validator.check(ctx, given); err != nil {
		return nil, err
	}
	left := <-earlier
	put := &commandv1.PutConnector{Name: name, Config: given, CreateOnly: true, InitialState: target}
	r, err := cm.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_PutConnector{PutConnector: put}})
	switch {
	case err != nil:
		return nil, err
	case errors.Is(r.Err, state.ErrConnectorExists):
		return nil, fault.New(fault.Conflict, "Connector %s already exists", name)
	case r.Err != nil:
		return nil, refused(r.Err, given)
	}
	cm.notices.note(name, left)
	return info(r.Connector), nil
}

// named adds the name to a config, or refuses a config that says another.
func named(name string, given map[string]string) (map[string]string, error) {
	out := maps.Clone(given)
	if out == nil {
		out = map[string]string{}
	}
	if have, ok := out[config.Name]; ok && have != name {
		return nil, fault.New(fault.Invalid, "Connector name configuration (%s) doesn't match connector name in the URL (%s)", have, name)
	}
	out[config.Name] = name
	return out, nil
}

// Put creates a connector or replaces its config. created tells which.
func (cm *ConnectorManager) Put(
	ctx context.Context, name string, given map[string]string,
) (i *api.ConnectorInfo, created bool, err error) {
	if given, err = named(name, given); err != nil {
		return nil, false, err
	}
	_, getErr := cm.Get(name)
	var earlier <-chan string
	if getErr != nil {
		earlier = cm.notices.earlier(ctx, name, given)
	}
	if err := cm.validator.check(ctx, given); err != nil {
		return nil, false, err
	}
	if err := cm.claims.free(ctx, name); err != nil {
		return nil, false, err
	}
	left := ""
	if earlier != nil {
		left = <-earlier // before the connector stores offsets of its own
	}
	r, err := cm.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_PutConnector{
		PutConnector: &commandv1.PutConnector{Name: name, Config: given},
	}})
	if err != nil {
		return nil, false, err
	}
	if r.Err != nil {
		return nil, false, refused(r.Err, given)
	}
	if getErr != nil {
		cm.notices.note(name, left)
	}
	return info(r.Connector), getErr != nil, nil
}

// Patch merges changes into a connector's config; a nil value removes its key. A change that somebody else made meanwhile is kept: the
// merge is done anew on top of it.
func (cm *ConnectorManager) Patch(
	ctx context.Context, name string, changes map[string]*string,
) (*api.ConnectorInfo, error) {
	for {
		c, err := cm.cluster.connector(name)
		if err != nil {
			return nil, err
		}
		merged := maps.Clone(c.Config)
		for k, v := range changes {
			if v == nil {
				delete(merged, k)
			} else {
				merged[k] = *v
			}
		}
		if merged, err = named(name, merged); err != nil {
			return nil, err
		}
		if _, noted := changes[config.Unfinished]; !noted || len(changes) > 1 { // a move must be able to note what it does while a database is away
			if err := cm.validator.check(ctx, merged); err != nil {
				return nil, err
			}
		}
		put := &commandv1.PutConnector{Name: name, Config: merged, ExpectedConfigIndex: c.ConfigIndex}
		r, err := cm.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_PutConnector{PutConnector: put}})
		switch {
		case err != nil:
			return nil, err
		case errors.Is(r.Err, state.ErrConnectorNotFound):
			return nil, notFound(name)
		case errors.Is(r.Err, state.ErrStaleConfig) && ctx.Err() == nil:
			continue
		case r.Err != nil:
			return nil, refused(r.Err, merged)
		}
		return info(r.Connector), nil
	}
}

// Names lists the connectors, sorted.
func (cm *ConnectorManager) Names() []string {
	out := []string{}
	cm.cluster.View(func(s *state.State) {
		for _, c := range s.Connectors() {
			out = append(out, c.Name)
		}
	})
	return out
}

// Get describes a connector.
func (cm *ConnectorManager) Get(name string) (*api.ConnectorInfo, error) {
	c, err := cm.cluster.connector(name)
	if err != nil {
		return nil, err
	}
	return info(c), nil
}

func info(c *state.Connector) *api.ConnectorInfo {
	i := &api.ConnectorInfo{Name: c.Name, Config: c.Config, Tasks: []api.TaskID{}, Type: typeOf(c)}
	for n := range c.TaskConfigs {
		i.Tasks = append(i.Tasks, api.TaskID{Connector: c.Name, Task: int32(n)})
	}
	return i
}

// typeOf is Connect's type: source or sink. A transform reads topics, so to Connect's clients it is a sink.
func typeOf(c *state.Connector) string {
	p, ok := connectors.Lookup(c.Config[config.ConnectorClass])
	switch {
	case !ok:
		return "unknown"
	case p.Kind == connectors.KindSource:
		return "source"
	}
	return "sink"
}

// Tasks returns a connector's tasks with their configs.
func (cm *ConnectorManager) Tasks(name string) ([]api.TaskInfo, error) {
	c, err := cm.cluster.connector(name)
	if err != nil {
		return nil, err
	}
	out := []api.TaskInfo{}
	for n, t := range c.TaskConfigs {
		out = append(out, api.TaskInfo{ID: api.TaskID{Connector: name, Task: int32(n)}, Config: t})
	}
	return out, nil
}

// Expand describes all connectors, with what is asked for.
func (cm *ConnectorManager) Expand(withStatus, withInfo bool) map[string]api.Expanded {
	out := map[string]api.Expanded{}
	for _, name := range cm.Names() {
		var e api.Expanded
		if withStatus {
			e.Status, _ = cm.status.Status(name)
		}
		if withInfo {
			e.Info, _ = cm.Get(name)
		}
		out[name] = e
	}
	return out
}

// SetTarget pauses, resumes or stops.
func (cm *ConnectorManager) SetTarget(ctx context.Context, name string, t commandv1.TargetState) error {
	if err := refuseAfterCutover(cm.pipelines, name); err != nil && t == commandv1.TargetState_TARGET_STATE_RUNNING {
		return err
	}
	if t != commandv1.TargetState_TARGET_STATE_STOPPED {
		if err := pipelineOf(cm.pipelines, name).RefuseWhileChanging(); err != nil {
			return err
		}
	}
	return cm.storeTarget(ctx, name, t)
}

func (cm *ConnectorManager) storeTarget(ctx context.Context, name string, t commandv1.TargetState) error {
	if err := cm.claims.free(ctx, name); err != nil {
		return err
	}
	r, err := cm.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_SetTargetState{
		SetTargetState: &commandv1.SetTargetState{Name: name, State: t},
	}})
	if err == nil && errors.Is(r.Err, state.ErrConnectorNotFound) {
		return fault.New(fault.NotFound, "Unknown connector %s", name)
	}
	return errors.Join(err, r.Err)
}

// Delete deletes a connector. Its topics, offsets and consumer group stay.
func (cm *ConnectorManager) Delete(ctx context.Context, name string) error {
	if err := refuseMember(cm.cluster, name); err != nil {
		return err
	}
	if err := cm.claims.free(ctx, name); err != nil {
		return err
	}
	r, err := cm.leader.Propose(ctx, &commandv1.Command{Kind: &commandv1.Command_DeleteConnector{
		DeleteConnector: &commandv1.DeleteConnector{Name: name},
	}})
	if err == nil && errors.Is(r.Err, state.ErrConnectorNotFound) {
		return notFound(name)
	}
	cm.notices.note(name, "")
	return errors.Join(err, r.Err)
}

// Restart restarts the connector, its tasks, or what of them has failed. It returns the status as it will be next.
func (cm *ConnectorManager) Restart(
	ctx context.Context, name string, includeTasks, onlyFailed bool,
) (*api.ConnectorStatus, error) {
	c, err := cm.cluster.connector(name)
	if err != nil {
		return nil, fault.New(fault.NotFound, "Unknown connector: %s", name)
	}
	status, err := cm.status.Status(name)
	if err != nil {
		return nil, err
	}
	var units []state.UnitID
	if !onlyFailed || status.Connector.State == "FAILED" {
		units = append(units, state.UnitID{Connector: name, Task: state.PlanningHalf})
		status.Connector.State = "RESTARTING"
	}
	if includeTasks {
		for i := range min(len(c.TaskConfigs), len(status.Tasks)) { // they may have changed in between
			if !onlyFailed || status.Tasks[i].State == "FAILED" {
				units = append(units, state.UnitID{Connector: name, Task: int32(i)})
				status.Tasks[i].State = "RESTARTING"
			}
		}
	}
	if err := cm.leader.Restart(ctx, units); err != nil {
		return nil, err
	}
	if !includeTasks && !onlyFailed {
		if why := cm.restarted(ctx, name, state.PlanningHalf); why != "" {
			return nil, fault.New(fault.Internal, "Failed to start connector: %s: %s", name, why)
		}
	}
	return status, nil
}

// startWait is how long an answer waits for a unit that was restarted to be up, or to fail.
const startWait = time.Second

// restarted waits a moment until a unit that was restarted has reported: Kafka Connect's clients look at the status next. It returns why the
// unit can't start, if that is known so soon and does not pass by itself.
func (cm *ConnectorManager) restarted(ctx context.Context, name string, task int32) string {
	reports, starts := time.Now().Add(5*time.Second), time.Now().Add(startWait)
	for ; ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		c, err := cm.cluster.connector(name)
		if err != nil {
			return ""
		}
		u := cm.cluster.units(c)[task]
		switch {
		case u.worker == "" || u.s == nil && time.Now().After(reports):
			return ""
		case u.s == nil || u.state == "RESTARTING" && time.Now().Before(starts):
		case u.state == "FAILED" && u.s.RetryAtUnixMs == 0:
			return fault.Gist(u.s.Trace)
		default:
			return ""
		}
	}
	return ""
}

// RestartTask restarts one task.
func (cm *ConnectorManager) RestartTask(ctx context.Context, name string, task int32) error {
	c, err := cm.cluster.connector(name)
	if err != nil {
		return fault.New(fault.NotFound, "Unknown connector: %s", name)
	}
	if task < 0 || int(task) >= len(c.TaskConfigs) {
		return fault.New(fault.NotFound, "Unknown task: %s-%d", name, task)
	}
	if err := cm.leader.Restart(ctx, []state.UnitID{{Connector: name, Task: task}}); err != nil {
		return err
	}
	if why := cm.restarted(ctx, name, task); why != "" {
		return fault.New(fault.Internal, "Failed to start task: %s-%d: %s", name, task, why)
	}
	return nil
}

// Signal hands a signal to all tasks of a connector: {"type":"execute-snapshot","data":{…}}. It returns when they have taken it.
func (cm *ConnectorManager) Signal(ctx context.Context, name string, in api.Signal) error {
	c, err := cm.cluster.connector(name)
	if err != nil {
		return err
	}
	if in.Type == "" {
		return fault.New(fault.Invalid, "The signal needs a type, such as execute-snapshot")
	}
	if err := refuseAfterCutover(cm.pipelines, name); err != nil && in.Type != connectors.SyncSignal {
		return err
	}
	data := ""
	if len(in.Data) > 0 {
		data = string(in.Data)
	}
	ctx, cancel := context.WithTimeout(ctx, 12*time.Second)
	defer cancel()
	if len(c.TaskConfigs) == 0 {
		return fault.New(fault.Conflict, "Connector %s has no tasks yet; try again when it runs", name)
	}
	tasks := len(c.TaskConfigs)
	if p, ok := connectors.Lookup(c.Config[config.ConnectorClass]); ok && p.Helpers {
		tasks = 1
	}
	for i := range tasks {
		err := cm.leader.Signal(ctx, state.UnitID{Connector: name, Task: int32(i)}, in.Type, data)
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			return fault.New(fault.Unavailable, "Task %s-%d has not answered; it may still have received the signal", name, i)
		case err != nil:
			return fault.New(fault.Conflict, "Task %s-%d rejects the signal %s: %v", name, i, in.Type, err)
		}
	}
	return nil
}
