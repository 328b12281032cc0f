package stored

import (
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// Intent is the rest of a change that stops connectors. It is stored with the pipeline before
// anything stops, and each stage can be repeated, so any leader can finish the change.
//
//	stop ──► start ──► (none)      delete ──► (no pipeline)
//
// One Raft command stores the next definition and the stage start. Nothing is removed before it, so
// the stage stop can be undone. So can the stage delete while it delivers, and only then it has Before.
// An intent has secrets, as the spec does: never show or log it.
type Intent struct {
	Stage Stage `json:"stage"`
	// Before and After have the states of the connectors without and with the change.
	Before States `json:"before,omitempty"`
	After  States `json:"after,omitempty"`
	// Next is set in the stage stop.
	Next *Successor `json:"next,omitempty"`
	// Replaced has, in the stage start, the former connectors whose objects and topics may remain.
	Replaced []Member `json:"replaced,omitempty"`
	// Moved has, in that stage, the former configs of the sources that continue on another server.
	Moved []Member `json:"moved,omitempty"`
	// Clean makes the stage delete also remove the topics, and the slots of unknown origin.
	Clean bool `json:"clean,omitempty"`
	// KeepsSlots makes that stage leave the sources' slots and publications.
	KeepsSlots bool `json:"keeps_slots,omitempty"`
	// DiscardsWaiting makes that stage give up the changes that it cannot deliver first.
	DiscardsWaiting bool `json:"discards_waiting,omitempty"`
	// Replay is set in the stage replay.
	Replay *Replay `json:"replay,omitempty"`
}

// Stage names the step that an Intent has reached.
type Stage string

const (
	StageStop   Stage = "stop"
	StageStart  Stage = "start"
	StageDelete Stage = "delete"
)

// Successor has the parts of a pipeline that a change replaces.
type Successor struct {
	Spec     api.PipelineSpec `json:"spec"`
	ID       string           `json:"id"`
	Members  []Member         `json:"members"`
	Skipped  []string         `json:"skipped,omitempty"`
	Switched []string         `json:"switched,omitempty"`
	Moved    []Member         `json:"moved,omitempty"`
	// Shapes is set only for a change that ends an era.
	Shapes SourceShapes `json:"shapes,omitempty"`
	// DiscardsWaiting means that the user gives up the changes that cannot be delivered first.
	DiscardsWaiting bool `json:"discards_waiting,omitempty"`
	// Broken has the sources and targets that cannot continue at their stored offsets.
	Broken map[string]bool `json:"broken,omitempty"`
	// Stranded names the part whose lost records are the cause of the change.
	Stranded string `json:"stranded,omitempty"`
	// Detail describes the change in the cluster's history.
	Detail string `json:"detail"`
}

// States has target states by connector.
type States map[string]commandv1.TargetState

// States returns the target state of each connector.
func (p *Pipeline) States() States {
	all := States{}
	for _, m := range p.Members {
		all[m.Name] = m.State
	}
	return all
}

// RefuseWhileChanging guards the requests that would start single connectors of a pipeline.
func (p *Pipeline) RefuseWhileChanging() error {
	if p.Intent != nil {
		return fault.New(fault.Conflict, "Pipeline %s is being changed; repeat the request afterwards", p.Spec.Name)
	}
	return p.RefuseOutdated()
}

// AllStopped returns a copy of members whose target state is stopped.
func AllStopped(members []Member) []Member {
	members = slices.Clone(members)
	for i := range members {
		members[i].State = Stopped
	}
	return members
}

// Replay is stored from its request until the senders are back at the offsets Until.
type Replay struct {
	api.Replay
	Sink  string  `json:"sink"`
	Until Offsets `json:"until"`
	// Start is the offset of the requested time. From is lower where a sender had not committed that
	// offset at the time of the plan.
	Start Offsets `json:"start,omitempty"`
}

// Replays returns the running replays, in the order of the targets.
func (p *Pipeline) Replays() (all []*Replay) {
	for _, m := range p.Members {
		if r := p.Feeds[m.Name].Replay; r != nil {
			all = append(all, r)
		}
	}
	return all
}

// HasEndedCutover reports whether a cut-over has halted the pipeline, which then can never be
// resumed.
func (p *Pipeline) HasEndedCutover() bool {
	runs := slices.ContainsFunc(p.Members, func(m Member) bool { return m.State == Running })
	return p.CutOver && p.CutoverRequest == nil && !p.Changing() && !runs
}
