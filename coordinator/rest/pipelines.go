package rest

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/rollout"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

func pipelineRoutes() []route {
	const all, one = api.Prefix + "/pipelines", api.Prefix + "/pipelines/{pipeline}"
	ok := func(body any) map[int]any { return map[int]any{http.StatusOK: body} }
	accepted := map[int]any{http.StatusAccepted: nil}
	return []route{
		{method: http.MethodGet, path: all, handle: listPipelines, out: ok(api.Pipelines{}), about: "Pipelines."},
		{
			method: http.MethodPost, path: all, handle: createPipeline, in: api.PipelineSpec{},
			out: map[int]any{http.StatusCreated: api.Pipeline{}}, about: "Create a pipeline with its connectors.",
		},
		{
			method: http.MethodPost, path: api.Prefix + "/pipeline-plans", handle: planPipeline, in: api.PipelineSpec{},
			out: ok(api.PipelinePlan{}), about: "Check a pipeline's sources and targets, and list its tables. Nothing changes.",
		},
		{
			method: http.MethodPost, path: api.Prefix + "/pipeline-surveys", handle: surveySource, in: api.SurveyRequest{},
			out: ok(api.PipelinePlan{}), about: "The plan of a new pipeline that has no target yet. Nothing changes.",
		},
		{
			method: http.MethodGet, path: api.Prefix + "/pipeline-systems", handle: listSystems,
			out: ok(api.PipelineSystems{}), about: "The systems that pipelines can read and write, with their URLs.",
		},
		{
			method: http.MethodGet, path: one, handle: getPipeline, out: ok(api.Pipeline{}),
			about: "A pipeline's definition without secrets, and its connectors.",
		},
		{
			method: http.MethodPut, path: one, handle: putPipeline, in: api.PipelineSpec{}, out: ok(api.Pipeline{}),
			query: discardParams,
			about: "Create or change a pipeline. Its plan says which tables the change loads.",
		},
		{
			method: http.MethodDelete, path: one, handle: deletePipeline, out: ok(api.DeletedPipeline{}),
			query: []param{
				{name: string(api.Clean), boolean: true, about: "true: also remove its topics."},
				{name: string(api.KeepSlots), boolean: true, about: "true: leave its slots and publications."},
				discardParams[0],
			},
			about: "Delete a pipeline with its connectors, slots and publications. The copied tables stay.",
		},
		{
			method: http.MethodGet, path: api.Prefix + "/abandoned-slots", handle: listAbandonedSlots,
			out:   ok([]api.Leftover{}),
			about: "The slots of Millrace that no connector uses, on the servers of all sources.",
		},
		{
			method: http.MethodGet, path: one + "/status", handle: pipelineStatus, out: ok(api.PipelineStatus{}),
			about: "State of a pipeline and of each table.",
		},
		{method: http.MethodPut, path: one + "/pause", handle: pausePipeline, out: accepted, about: "Pause a pipeline."},
		{
			method: http.MethodPut, path: one + "/resume", handle: resumePipeline, out: accepted,
			about: "Resume a pipeline, and restart its failed tasks.",
		},
		{
			method: http.MethodPost, path: one + "/reload", handle: reloadPipeline, out: ok(api.Pipeline{}),
			query: discardParams,
			about: "Replace the connectors and topics of a pipeline, and load all tables again.",
		},
		{
			method: http.MethodPost, path: one + "/tables", handle: changePipelineTable, in: api.TableAction{},
			out: ok(api.TableAction{}), about: "Add, remove, pause, resume, reload or approve one table.",
		},
		{
			method: http.MethodGet, path: one + "/parked", handle: listParkedRows, out: ok(api.ParkedRows{}),
			about: "The rows and tables that steps and targets have suspended.",
		},
		{
			method: http.MethodPost, path: one + "/parked", handle: retryParkedRows, in: api.ParkedAction{},
			out: ok(api.ParkedAction{}), about: "Retry suspended rows, or skip those that fail again.",
		},
		{
			method: http.MethodPost, path: one + "/replay", handle: replayPipeline, in: api.ReplayRequest{},
			out: ok(api.Replay{}), about: "Send a target of events its changes since a time again.",
		},
		{
			method: http.MethodPost, path: one + "/confirmations", handle: confirmCopies, in: api.Confirmation{},
			out:   ok(api.ConfirmedCopies{}),
			about: "Confirm the repairs that wait for a user, keep the copies' rows, or answer for missed changes.",
		},
		{
			method: http.MethodPost, path: one + "/acceptances", handle: acceptTable, in: api.Acceptance{},
			out: ok(api.Acceptance{}), about: "Let a table continue that a step has suspended after a schema change.",
		},
		{
			method: http.MethodPost, path: one + "/undo", handle: undoIncident, in: api.IncidentUndoRequest{},
			out: ok(api.Undone{}), about: "Put the saved rows of an incident back into their copies, or discard them.",
		},
		{
			method: http.MethodPost, path: one + "/sync", handle: syncPipeline, in: api.SyncRequest{},
			out:   ok(api.PipelineSync{}),
			about: "Whether the targets have all changes committed before the first request. Repeat it with the token.",
		},
	}
}

func listPipelines(s *Server, _ *http.Request) (int, any, error) {
	return http.StatusOK, s.opts.Herder.Pipelines().Monitor.List(), nil
}

func createPipeline(s *Server, r *http.Request) (int, any, error) {
	var spec api.PipelineSpec
	if err := body(r, &spec); err != nil {
		return 0, nil, err
	}
	out, err := s.opts.Herder.Pipelines().Rollout.Put(r.Context(), spec, rollout.PutOptions{CreateOnly: true})
	return http.StatusCreated, out, err
}

func planPipeline(s *Server, r *http.Request) (int, any, error) {
	var spec api.PipelineSpec
	if err := body(r, &spec); err != nil {
		return 0, nil, err
	}
	out, err := s.opts.Herder.Pipelines().Planner.Plan(r.Context(), spec)
	return http.StatusOK, out, err
}

func surveySource(s *Server, r *http.Request) (int, any, error) {
	var in api.SurveyRequest
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	out, err := s.opts.Herder.Pipelines().Planner.Survey(r.Context(), in)
	return http.StatusOK, out, err
}

func listSystems(*Server, *http.Request) (int, any, error) {
	return http.StatusOK, definition.Systems(), nil
}

func getPipeline(s *Server, r *http.Request) (int, any, error) {
	p, err := s.opts.Herder.Pipelines().Live.Get(seg(r, 3))
	if err != nil {
		return 0, nil, err
	}
	return http.StatusOK, p.Describe(), nil
}

func putPipeline(s *Server, r *http.Request) (int, any, error) {
	var spec api.PipelineSpec
	if err := body(r, &spec); err != nil {
		return 0, nil, err
	}
	if spec.Name = cmp.Or(spec.Name, seg(r, 3)); spec.Name != seg(r, 3) {
		return 0, nil, fault.New(fault.Invalid, "The body names pipeline %s, but the path names %s", spec.Name, seg(r, 3))
	}
	options := rollout.PutOptions{DiscardsWaiting: hasOption(r, api.DiscardWaiting)}
	out, err := s.opts.Herder.Pipelines().Rollout.Put(r.Context(), spec, options)
	return http.StatusOK, out, err
}

func deletePipeline(s *Server, r *http.Request) (int, any, error) {
	removal := rollout.Removal{
		Clean: hasOption(r, api.Clean), KeepsSlots: hasOption(r, api.KeepSlots),
		DiscardsWaiting: hasOption(r, api.DiscardWaiting),
	}
	out, err := s.opts.Herder.Pipelines().Rollout.Delete(r.Context(), seg(r, 3), removal)
	return http.StatusOK, out, err
}

var discardParams = []param{{
	name: string(api.DiscardWaiting), boolean: true,
	about: "true: give up the waiting changes that a target needs, if they cannot be delivered first.",
}}

func hasOption(r *http.Request, option api.PipelineOption) bool {
	return strings.EqualFold(r.URL.Query().Get(string(option)), "true")
}

func listAbandonedSlots(s *Server, r *http.Request) (int, any, error) {
	return http.StatusOK, s.opts.Herder.Pipelines().Rollout.Abandoned(r.Context()), nil
}

func pipelineStatus(s *Server, r *http.Request) (int, any, error) {
	out, err := s.opts.Herder.Pipelines().Monitor.Status(seg(r, 3))
	if err == nil {
		out.Actions, err = s.pipelineActions(out.Name)
	}
	if err == nil && !s.seesRecords(r) {
		for _, t := range out.Tables {
			if t.Proof != nil {
				t.Proof.Keys = nil
			}
		}
		for i := range out.Problems {
			out.Problems[i].Keys = ""
		}
		for i := range out.SavedRows {
			out.SavedRows[i].LeftOutKeys = ""
		}
	}
	return http.StatusOK, out, err
}

// cutoverChecker is the part of a prover that knows which pipelines support a cut-over.
type cutoverChecker interface {
	CanCutOver(p *stored.Pipeline) bool
}

// pipelineActions returns the actions that apply to a pipeline.
func (s *Server) pipelineActions(name string) (*api.PipelineActions, error) {
	pipelines := s.opts.Herder.Pipelines()
	p, err := pipelines.Live.Get(name)
	if err != nil {
		return nil, err
	}
	actions := pipelines.Monitor.Actions(p)
	if checker, ok := s.opts.Herder.ComparisonRunner.Prover().(cutoverChecker); ok {
		actions.Cutover = checker.CanCutOver(p)
	}
	return actions, nil
}

func pausePipeline(s *Server, r *http.Request) (int, any, error) {
	return http.StatusAccepted, nil, s.opts.Herder.Pipelines().Rollout.Pause(r.Context(), seg(r, 3))
}

func resumePipeline(s *Server, r *http.Request) (int, any, error) {
	return http.StatusAccepted, nil, s.opts.Herder.Pipelines().Rollout.Resume(r.Context(), seg(r, 3))
}

func reloadPipeline(s *Server, r *http.Request) (int, any, error) {
	out, err := s.opts.Herder.Pipelines().Rollout.Reload(r.Context(), seg(r, 3), hasOption(r, api.DiscardWaiting))
	return http.StatusOK, out, err
}

func changePipelineTable(s *Server, r *http.Request) (int, any, error) {
	var in api.TableAction
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	out, err := s.opts.Herder.Pipelines().Operations.ChangeTable(r.Context(), seg(r, 3), in)
	return http.StatusOK, out, err
}

func syncPipeline(s *Server, r *http.Request) (int, any, error) {
	var in api.SyncRequest
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	out, err := s.opts.Herder.Pipelines().Waiter.Sync(r.Context(), seg(r, 3), in.Token)
	return http.StatusOK, out, err
}

func listParkedRows(s *Server, r *http.Request) (int, any, error) {
	out, err := s.opts.Herder.Pipelines().Operations.Suspended(r.Context(), seg(r, 3))
	return http.StatusOK, out, err
}

func retryParkedRows(s *Server, r *http.Request) (int, any, error) {
	var in api.ParkedAction
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	out, err := s.opts.Herder.Pipelines().Operations.RetryParked(r.Context(), seg(r, 3), in)
	return http.StatusOK, out, err
}

func replayPipeline(s *Server, r *http.Request) (int, any, error) {
	var in api.ReplayRequest
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	out, err := s.opts.Herder.Pipelines().Replays.Replay(r.Context(), seg(r, 3), in)
	return http.StatusOK, out, err
}

func confirmCopies(s *Server, r *http.Request) (int, any, error) {
	var in api.Confirmation
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	out, err := s.opts.Herder.Pipelines().Operations.Confirm(r.Context(), seg(r, 3), in)
	return http.StatusOK, out, err
}

func acceptTable(s *Server, r *http.Request) (int, any, error) {
	var in api.Acceptance
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	out, err := s.opts.Herder.Pipelines().Operations.Accept(r.Context(), seg(r, 3), in)
	return http.StatusOK, out, err
}

func undoIncident(s *Server, r *http.Request) (int, any, error) {
	var in api.IncidentUndoRequest
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	out, err := s.opts.Herder.Pipelines().Operations.Undo(r.Context(), seg(r, 3), in)
	return http.StatusOK, out, err
}
