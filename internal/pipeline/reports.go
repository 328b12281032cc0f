package pipeline

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/format/shell"
	"github.com/millrace/millrace/internal/kafka"
	"github.com/millrace/millrace/internal/network/backoff"
)

// The reports of a pipeline's functions pass through a topic. A second pipeline, the carrier, reads it
// as a source of records, so its targets need no code of their own. The owner's requests include it.

const (
	carrierSuffix    = "-reports"
	carrierStartTime = 30 * time.Second
	// carrierDrainTime limits the wait of an edit that removes the reports.
	carrierDrainTime = 15 * time.Second
)

func reportsTopic(topicPrefix, pipeline string) string { return topicPrefix + pipeline + ".reports" }

// carrierSpec returns the pipeline that carries the reports of a spec.
func carrierSpec(spec api.PipelineSpec, topicPrefix string) api.PipelineSpec {
	return api.PipelineSpec{
		Name: spec.Name + carrierSuffix, Targets: spec.Reports,
		Sources: []api.PipelineSource{{
			Name: "reports", URL: "kafka:///" + reportsTopic(topicPrefix, spec.Name), Key: []string{transform.ReportKey},
			Table: strings.ReplaceAll(spec.Name, "-", "_") + "_reports",
		}},
	}
}

// addReportKeys gives the topic of the reports to each connector that calls a target's function.
func (x *expansion) addReportKeys() {
	if len(x.spec.Reports) == 0 {
		return
	}
	for _, m := range x.members {
		if prefix, calls := m.targetFunctionPrefix(); calls {
			m.Config[prefix+transform.ReportsTopic] = reportsTopic(x.topicPrefix, x.spec.Name)
			m.Config[prefix+transform.ReportsTarget] = m.Part
			m.Config[config.PlacementLabels] = joinList(m.Config[config.PlacementLabels], config.ReportsLabel+"=true")
		}
	}
}

// targetFunctionPrefix returns the prefix of the keys of a target's function, if the member calls it.
// With on_error: park, a step does so instead of the sink.
func (m Member) targetFunctionPrefix() (prefix string, calls bool) {
	if m.callsTarget() {
		return "", true
	}
	prefix = transformsKey + "." + aliasFunction + "."
	return prefix, m.Config[prefix+transform.Destination] == "true"
}

func checkReports(spec api.PipelineSpec) error {
	if len(spec.Reports) == 0 {
		return nil
	}
	if !slices.ContainsFunc(spec.Targets, func(t api.PipelineTarget) bool {
		return t.Function != "" || strings.HasPrefix(t.URL, functionScheme+":")
	}) {
		return invalid("reports", "only functions among the targets can report, and the pipeline has none")
	}
	if !nameForm.MatchString(spec.Name + carrierSuffix) {
		return invalid("pipeline", "with reports, the name must leave room for %s", carrierSuffix)
	}
	return each("reports", spec.Reports, (&definition{spec: carrierSpec(spec, "")}).addTarget)
}

// carrierOf returns the stored carrier of a pipeline, or nil. Another pipeline may have its name.
func (s *Service) carrierOf(owner string) *Pipeline {
	want := carrierSpec(api.PipelineSpec{Name: owner}, s.cluster.TopicPrefix())
	p, err := s.Get(want.Name)
	if err != nil || len(p.Spec.Sources) != 1 || p.Spec.Sources[0].URL != want.Sources[0].URL {
		return nil
	}
	return p
}

// refuseCarrier refuses the edit or deletion of a carrier that its owner still needs.
func (s *Service) refuseCarrier(name string) error {
	ownerName, isCarrier := strings.CutSuffix(name, carrierSuffix)
	if owner, err := s.Get(ownerName); isCarrier && err == nil && len(owner.Spec.Reports) > 0 {
		return fault.New(fault.Conflict, "Pipeline %s carries the reports of %s; change the key reports there",
			name, ownerName)
	}
	return nil
}

// planReports adds the errors and warnings of the carrier's targets to a plan.
func (s *Service) planReports(ctx context.Context, spec api.PipelineSpec, plan *api.PipelinePlan) {
	if len(spec.Reports) == 0 {
		return
	}
	carrier := carrierSpec(spec, s.cluster.TopicPrefix())
	c, err := s.prepare(ctx, carrier)
	if err == nil && c.old.Index != 0 && s.carrierOf(spec.Name) == nil {
		err = fmt.Errorf("the reports need the name of the pipeline %s; rename or delete it", carrier.Name)
	}
	if err != nil {
		plan.Problems = append(plan.Problems, api.PipelineProblem{
			Severity: api.SeverityError, Code: string(connectors.CodeInvalidConfig), Field: "reports", Message: err.Error(),
		})
		return
	}
	for _, p := range s.plan(ctx, c).Problems {
		if p.Part != carrier.Sources[0].Name && p.Severity != api.SeverityNote { // the topic may not exist yet
			p.Part, p.Field = carrier.Name+"/"+p.Part, strings.Replace(p.Field, "targets", "reports", 1)
			plan.Problems = append(plan.Problems, p)
		}
	}
}

// putCarrier creates or changes the carrier of a pipeline with reports, before any function can report.
func (s *Service) putCarrier(ctx context.Context, c *change) error {
	spec, isNew := c.next.Spec, len(c.old.Spec.Reports) == 0
	if len(spec.Reports) == 0 {
		return nil
	}
	admin, err := kafka.NewAdmin(ctx, s.cluster.Kafka())
	if err != nil {
		return fmt.Errorf("cannot create the topic of the reports: %w", err)
	}
	defer admin.Close()
	topic := reportsTopic(s.cluster.TopicPrefix(), spec.Name)
	if err := admin.EnsureTopic(ctx, topic, kafka.TopicConfig{Partitions: 1}); err != nil {
		return fmt.Errorf("cannot create the topic of the reports: %w", err)
	}
	if _, err := s.put(ctx, carrierSpec(spec, s.cluster.TopicPrefix()), false); err != nil || !isNew {
		return err
	}
	return s.awaitCarrier(ctx, spec.Name)
}

// awaitCarrier waits until a new carrier reads its topic. Earlier reports would count as its first
// load, which notifications leave out.
func (s *Service) awaitCarrier(ctx context.Context, owner string) error {
	ctx, cancel := context.WithTimeout(ctx, carrierStartTime)
	defer cancel()
	for {
		if p := s.carrierOf(owner); p != nil && s.observe(p).runs(p.With(api.RoleSource)[0]) {
			return nil
		}
		if backoff.Sleep(ctx, syncPoll) != nil {
			return fault.New(fault.Unavailable, "Pipeline %s%s, which carries the reports, has not started. Apply "+
				"again when it runs", owner, carrierSuffix)
		}
	}
}

// retireCarrier deletes the carrier of a pipeline that no longer has reports, after it has delivered
// the earlier ones. If that takes too long, the carrier stays as an ordinary pipeline.
func (s *Service) retireCarrier(ctx context.Context, owner string) []api.Leftover {
	if s.carrierOf(owner) == nil {
		return nil
	}
	if s.drainCarrier(ctx, owner) {
		return s.deleteCarrier(ctx, owner, false)
	}
	name := owner + carrierSuffix
	return []api.Leftover{{
		Message: fmt.Sprintf("The pipeline %s still exists, because it may have reports to deliver.", name),
		Fix: fmt.Sprintf("Run %s, and then %s.", shell.Command("millrace pipeline wait", name),
			shell.Command("millrace pipeline delete", name)),
	}}
}

// drainCarrier reports whether the last reports of a pipeline arrive in time.
func (s *Service) drainCarrier(ctx context.Context, owner string) bool {
	ctx, cancel := context.WithTimeout(ctx, carrierDrainTime)
	defer cancel()
	for s.mayStillReport(owner) {
		if backoff.Sleep(ctx, syncPoll) != nil {
			return false
		}
	}
	for token := int64(0); ctx.Err() == nil; {
		carried, err := s.Sync(ctx, owner+carrierSuffix, token)
		if err != nil {
			return false
		}
		if carried.Done || carried.Final {
			return carried.Done
		}
		token = carried.Token
	}
	return false
}

// mayStillReport reports whether a task may still call a target's function with its former config.
func (s *Service) mayStillReport(owner string) bool {
	p, err := s.Get(owner)
	if err != nil {
		return true
	}
	o := s.observe(p)
	return slices.ContainsFunc(p.Members, func(m Member) bool {
		_, calls := m.targetFunctionPrefix()
		return calls && m.State == running && !o.reports[m.Name].Current
	})
}

// deleteCarrier deletes the carrier of a pipeline, if there is one.
func (s *Service) deleteCarrier(ctx context.Context, owner string, clean bool) []api.Leftover {
	carrier := s.carrierOf(owner)
	if carrier == nil {
		return nil
	}
	deleted, err := s.delete(ctx, carrier.Spec.Name, clean)
	if err != nil {
		return []api.Leftover{{
			Message: fmt.Sprintf("The pipeline %s still exists: %v", carrier.Spec.Name, err), Fix: "Delete it.",
		}}
	}
	topic := reportsTopic(s.cluster.TopicPrefix(), owner)
	if clean && s.cluster.DeleteTopic(ctx, topic) == nil {
		return deleted.Leftovers
	}
	return append(deleted.Leftovers, api.Leftover{
		Message: "Topic " + topic + " still has the reports.", Fix: "Delete it with Kafka's tools.",
	})
}

// showReports adds the problems of a pipeline's carrier to its status.
func (s *Service) showReports(p *Pipeline, status *api.PipelineStatus) {
	if len(p.Spec.Reports) == 0 {
		return
	}
	name := p.Spec.Name + carrierSuffix
	carrier, err := s.Status(name)
	if err != nil {
		showWarnings(status, []api.PipelineProblem{{
			Code: string(connectors.CodeInvalidConfig), Severity: api.SeverityWarning, Part: name,
			Message: "The pipeline that carries the reports is missing.", Fix: "Apply this pipeline again.",
		}})
		return
	}
	for i := range carrier.Problems {
		carrier.Problems[i].Part = name + "/" + carrier.Problems[i].Part
	}
	showWarnings(status, carrier.Problems)
	hasTrouble := carrier.State == api.PipelineDegraded || carrier.State == api.PipelineFailed
	if hasTrouble && status.State == api.PipelineStreaming {
		status.State = api.PipelineDegraded
	}
	status.Notes = append(status.Notes, "The pipeline "+name+" carries the reports, and is "+string(carrier.State)+".")
}

// carrierToken is the token of a carrier's wait, which began when its owner had passed another token.
type carrierToken struct{ owner, own int64 }

// syncReports continues a finished wait with the pipeline's carrier.
func (s *Service) syncReports(ctx context.Context, p *Pipeline, out *api.PipelineSync) error {
	if !out.Done || len(p.Spec.Reports) == 0 {
		return nil
	}
	stored, _ := s.carrierTokens.Load(p.Spec.Name)
	token, _ := stored.(carrierToken)
	if token.owner < out.Token { // a wait that began after a later token also serves this one
		token = carrierToken{owner: out.Token}
	}
	carried, err := s.Sync(ctx, p.Spec.Name+carrierSuffix, token.own)
	if err != nil {
		return err
	}
	s.carrierTokens.Store(p.Spec.Name, carrierToken{token.owner, carried.Token})
	out.Done, out.Obstacle, out.Final = carried.Done, carried.Obstacle, carried.Final
	if !out.Done {
		out.Waiting = "the reports"
	}
	return nil
}
