package rest

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"strconv"

	"github.com/millrace/millrace/coordinator/herder"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/auth/login"
)

// recordRoutes are those that show what is in topics. Paths below /millrace/v1/records need the role records.
func recordRoutes() []route {
	const get, post = http.MethodGet, http.MethodPost
	ok := func(body any) map[int]any { return map[int]any{http.StatusOK: body} }
	const at = api.Prefix + "/records/{topic}"
	return []route{
		{
			method: get, path: api.Prefix + "/topics", handle: listTopics, out: ok([]api.Topic{}),
			about: "Topics, with the connectors that write and read them. Users with the role read see only topics of connectors.",
		},
		{
			method: get, path: at, handle: topicRecords, out: ok(api.Records{}),
			about: "A page of a topic's committed records, decoded. The search for a page ends after 10 s or 64 MB; the response then says so.",
			query: []param{
				{name: "partition", about: "Only this partition."},
				{name: "from", about: "earliest, an offset, a time (2026-01-31T12:00:00Z) or an age (2h): records from there on, oldest first. Default: the newest first."},
				{name: "key", about: "Only records with this key, and changes of the row with this primary key. Several columns: 17,3."},
				{name: "limit", about: "Records of a page, from 1 to 500. Default: 50."},
				{name: "connector", about: "Connector whose converter and registry settings decode the records. Default: one that reads or writes the topic."},
				{name: "cause", about: "Only dead letters of this cause."},
				{name: "cursor", about: "The value of next from the previous page. Keep the other parameters."},
			},
		},
		{
			method: get, path: at + "/trail", handle: trail, out: ok(api.Trail{}),
			about: "The records of a key in all topics of a pipeline, in the order of time, and its row in the targets of sql sinks.",
			query: []param{
				{name: "key", about: "The records' key, or the row's primary key."},
				{name: "quick", about: "true: search a large topic only in the partition that the key's hash selects."},
				{name: "since", about: "How far to look back: an age (2h) or a time. Default: as far as the limits of 12 s and 64 MB for each topic allow."},
			},
		},
		{
			method: get, path: api.Prefix + "/dead-letters", handle: deadLetters, out: ok([]api.DeadLetterQueue{}),
			about: "Dead letter queues, with the number of dead letters for each cause.",
		},
		{
			method: post, path: api.Prefix + "/dead-letters/{topic}/replay", handle: replayLetters, in: api.ReplayLetters{},
			out:   ok(api.ReplayedLetters{}),
			about: "Write dead letters back to their original topics.",
		},
		{
			method: post, path: api.Prefix + "/trials", handle: trial, in: api.Trial{}, out: ok(api.TrialResult{}),
			about: "Process records of a topic with a function, a mapping or a connector's config, and compare the results. The trial writes nothing, but the function's own side effects happen.",
		},
		{
			method: post, path: api.Prefix + "/node/trials", handle: nodeTrial, local: true, maxBody: maxTrial,
			in: api.NodeTrial{}, out: ok(api.NodeTried{}),
			about: "Run a trial on this worker. Only the leader uses this endpoint.",
		},
	}
}

// maxTrial bounds a trial's records (I8).
const maxTrial = 64 << 20

// seesAll reports whether whoever asks may do everything.
func (s *Server) seesAll(r *http.Request) bool {
	return s.rights(r).Everywhere(login.Administer)
}

// seesRecords reports whether a request may see records of topics that connectors use.
func (s *Server) seesRecords(r *http.Request) bool {
	return s.rights(r).Everywhere(login.SeeRecords)
}

func listTopics(s *Server, r *http.Request) (int, any, error) {
	list, err := s.opts.Herder.TopicReader.ListTopics(r.Context(), s.seesAll(r))
	return http.StatusOK, list, err
}

func topicRecords(s *Server, r *http.Request) (int, any, error) {
	if !s.seesTopic(s.rights(r), seg(r, 3)) {
		return 0, nil, fault.New(fault.NotFound, "Topic %s does not belong to the connectors of your role", seg(r, 3))
	}
	q := r.URL.Query()
	in := api.RecordsQuery{
		From: q.Get("from"), Key: q.Get("key"), Connector: q.Get("connector"), Cause: q.Get("cause"),
		Cursor: q.Get("cursor"),
	}
	for name, set := range map[string]func(n int){
		"partition": func(n int) { p := int32(n); in.Partition = &p },
		"limit":     func(n int) { in.Limit = n },
	} {
		text := q.Get(name)
		if text == "" {
			continue
		}
		n, err := strconv.ParseInt(text, 10, 32)
		if err != nil || n < 0 || n == 0 && name == "limit" {
			return 0, nil, fault.New(fault.Invalid, "%s is %q, but must be a whole number", name, text)
		}
		set(int(n))
	}
	out, err := s.opts.Herder.TopicReader.Records(r.Context(), seg(r, 3), in, s.seesAll(r))
	return http.StatusOK, out, err
}

func trail(s *Server, r *http.Request) (int, any, error) {
	q := r.URL.Query()
	in := herder.TrailQuery{Key: q.Get("key"), Since: q.Get("since"), Quick: q.Get("quick") == "true"}
	out, err := s.opts.Herder.KeyFollower.Follow(r.Context(), seg(r, 3), in, s.seesAll(r))
	return http.StatusOK, out, err
}

func deadLetters(s *Server, r *http.Request) (int, any, error) {
	out, err := s.opts.Herder.DeadLetterManager.DeadLetters(r.Context())
	return http.StatusOK, out, err
}

func replayLetters(s *Server, r *http.Request) (int, any, error) {
	var in api.ReplayLetters
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	out, err := s.opts.Herder.DeadLetterManager.ReplayLetters(r.Context(), seg(r, 3), in)
	return http.StatusOK, out, err
}

func trial(s *Server, r *http.Request) (int, any, error) {
	var in api.Trial
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	out, err := s.opts.Herder.TrialRunner.Trial(r.Context(), in,
		func(ctx context.Context, workers []string, t *api.NodeTrial) (string, *api.NodeTried, error) {
			return s.tryOn(ctx, r, workers, t)
		})
	return http.StatusOK, out, err
}

func nodeTrial(s *Server, r *http.Request) (int, any, error) {
	if s.opts.Try == nil {
		return 0, nil, fault.New(fault.Unsupported, "This node is not a worker")
	}
	var in api.NodeTrial
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	out, err := s.opts.Try(r.Context(), &in)
	return http.StatusOK, out, err
}

// tryOn runs a trial on the first worker that can.
func (s *Server) tryOn(ctx context.Context, r *http.Request, workers []string, t *api.NodeTrial) (string,
	*api.NodeTried, error,
) {
	others, err := s.opts.Nodes(ctx)
	if err != nil {
		return "", nil, fault.New(fault.Unavailable, "This node cannot get the list of workers: %v", err)
	}
	b, err := json.Marshal(t)
	if err != nil {
		return "", nil, err
	}
	last := fault.New(fault.Unavailable, "No worker is running that could run the trial")
	for _, id := range workers {
		if id == s.opts.NodeID && s.opts.Try != nil {
			out, err := s.opts.Try(ctx, t)
			return id, out, err
		}
		i := slices.IndexFunc(others, func(n Node) bool { return n.ID == id })
		if i < 0 {
			continue
		}
		var out api.NodeTried
		err := s.toNode(ctx, r, http.MethodPost, others[i].REST, api.Prefix+"/node/trials", b, &out)
		if fault.KindOf(err) == fault.Invalid || err == nil {
			return id, &out, err
		}
		// It is gone, or older than this node.
		last = fault.New(fault.Unavailable, "Worker %s cannot run the trial: %v", id, err)
	}
	return "", nil, last
}
