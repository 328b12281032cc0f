package rest

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/coordinator/herder"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/auth/login"
	healthmodel "github.com/millrace/millrace/internal/telemetry/health"
)

const (
	// overviewEvery is how often watchers hear of changes.
	overviewEvery = time.Second
	// aliveEvery is how often a stream says something when nothing changes, so that proxies keep it.
	aliveEvery = 15 * time.Second
	// logsEvery is how often a stream asks the nodes for new log lines.
	logsEvery = 2 * time.Second
	// watchersMost bounds the streams of a node.
	watchersMost = 500
)

// consoleRoutes are those that the console asks beside the others.
func consoleRoutes() []route {
	const get = http.MethodGet
	ok := func(body any) map[int]any { return map[int]any{http.StatusOK: body} }
	return []route{
		{
			method: get, path: api.Prefix + "/me", handle: me, local: true,
			about: "The user of this request, and whether that user may change anything.", out: ok(api.Me{}),
		},
		{
			method: get, path: api.Prefix + "/classes", handle: classes, local: true,
			about: "Connector classes with short descriptions, for a selection list.", out: ok([]api.Class{}),
		},
		{
			method: get, path: api.Prefix + "/classes/{plugin}", handle: form, local: true, out: ok(api.ConfigInfos{}),
			about: "The keys of a class with their recommended values, for a form. Nothing is validated.",
		},
		{
			method: http.MethodPut, path: api.Prefix + "/classes/{plugin}/validate", handle: validateOffline,
			in: nullableConfig{}, out: ok(api.ConfigInfos{}),
			about: "Validate the keys and values of a config, without logging in to its servers or starting its function.",
		},
		{
			method: get, path: healthmodel.Path, handle: problems, out: ok(healthmodel.Report{}),
			about: "Problems of all connectors with their fixes: failures, stalls, findings and rejected records.",
			query: []param{{name: "connector", about: "Only the problems of this connector."}},
		},
		{method: get, path: api.Prefix + "/overview", handle: overview, about: "All connectors with their states, and the topics that connect them.", out: ok(api.Overview{})},
		{
			method: get, path: api.Prefix + "/overview/stream", raw: watchOverview, media: "text/event-stream",
			out:   ok(api.OverviewChange{}),
			about: "The overview as server-sent events: first the complete overview, then changes.",
			query: []param{
				{name: "connector", about: "Also send the progress and the revisions of this connector."},
				{name: "logs", about: "true: the revisions also tell when this connector has new log lines."},
				{name: "function", about: "The revisions also tell when this function, its shadow or its canary changes."},
			},
		},
		{
			method: get, path: api.Prefix + "/connectors/{connector}/history", handle: history,
			about: "A connector's rates and lags of the last hour.", out: ok(api.History{}),
		},
	}
}

func me(s *Server, r *http.Request) (int, any, error) {
	v, _ := r.Context().Value(user{}).(login.Voucher)
	rights := s.rights(r)
	out := api.Me{
		User: v.User, Role: "read", Records: rights.Somewhere(login.SeeRecords),
		Configs: rights.Patterns(login.SeeConfigs), Controls: rights.Patterns(login.Control),
	}
	if s.seesAll(r) {
		out.Role = "admin"
	}
	return http.StatusOK, out, nil
}

func classes(*Server, *http.Request) (int, any, error) {
	return http.StatusOK, herder.Classes(), nil
}

func form(_ *Server, r *http.Request) (int, any, error) {
	infos, err := herder.Form(seg(r, 3))
	return http.StatusOK, infos, err
}

func overview(s *Server, _ *http.Request) (int, any, error) {
	return http.StatusOK, s.board.look(s.opts.Herder.Dashboard), nil
}

func problems(s *Server, r *http.Request) (int, any, error) {
	report, err := s.opts.Herder.StatusReader.Problems(r.URL.Query().Get("connector"))
	return http.StatusOK, report, err
}

func history(s *Server, r *http.Request) (int, any, error) {
	h, err := s.opts.Herder.LoadHistory.History(seg(r, 3))
	return http.StatusOK, h, err
}

// board shares one overview among all who watch: with thousands of tasks it takes some milliseconds to make.
type board struct {
	mu       sync.Mutex // guards: the rest
	at       time.Time
	last     *api.Overview
	watchers int
}

// look returns the overview, at most overviewEvery old. Nobody may change it.
func (b *board) look(dashboard *herder.Dashboard) *api.Overview {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.last == nil || time.Since(b.at) >= overviewEvery*9/10 {
		b.last, b.at = dashboard.Overview(), time.Now()
	}
	return b.last
}

// enter counts a watcher; false: there are too many.
func (b *board) enter(n int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n > 0 && b.watchers >= watchersMost {
		return false
	}
	b.watchers += n
	return true
}

// watchOverview sends changes until the client goes, or this node leads no more: then the client asks again.
func watchOverview(s *Server, w http.ResponseWriter, r *http.Request) {
	c := http.NewResponseController(w) // a stream has no end that the server's limits could know
	_, _ = c.SetReadDeadline(time.Time{}), c.SetWriteDeadline(time.Time{})
	if !s.onLeader(w, r) {
		return
	}
	if !s.board.enter(1) {
		fail(w, http.StatusServiceUnavailable, fmt.Sprintf("This node already has %d open streams, the largest number that it allows", watchersMost))
		return
	}
	defer s.board.enter(-1)
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("X-Accel-Buffering", "no") // nginx would hold the events back
	connector := &watched{name: r.URL.Query().Get("connector"), functionName: r.URL.Query().Get("function")}
	if connector.name != "" && r.URL.Query().Get("logs") == "true" {
		ctx, stop := context.WithCancel(r.Context())
		var tail sync.WaitGroup
		defer tail.Wait()
		defer stop()
		tail.Go(func() { connector.watchLogs(s, r.WithContext(ctx)) })
	}
	tick := time.NewTicker(overviewEvery)
	defer tick.Stop()
	var last *api.Overview
	spoke := time.Now()
	for {
		now := visibleOverview(s.rights(r), s.board.look(s.opts.Herder.Dashboard))
		change := connector.addTo(changeOf(last, now), s.opts.Herder)
		if change != nil {
			change.ClusterID, change.Leader = now.ClusterID, now.Leader
			change.Workers, change.WorkersAlive = now.Workers, now.WorkersAlive
			b, err := json.Marshal(change)
			if err != nil {
				return
			}
			fmt.Fprintf(w, "data: %s\n\n", b)
		} else if time.Since(spoke) > aliveEvery {
			fmt.Fprint(w, ":\n\n")
		}
		if change != nil || time.Since(spoke) > aliveEvery {
			spoke = time.Now()
			if c.Flush() != nil {
				return
			}
		}
		last = now
		select {
		case <-r.Context().Done():
			return
		case <-s.ending:
			return
		case <-tick.C:
		}
		if _, self := s.opts.Leader(r.Context()); !self {
			return
		}
	}
}

// watched is the connector and the function that a stream tells more about, with what the stream has sent of them.
type watched struct {
	name      string
	progress  *api.Progress
	revisions api.Revisions
	logs      atomic.Value // the revision, a string; written by watchLogs

	functionName string
	function     *api.Function
}

// addTo adds the news to an event, which may be nil. It returns nil if there is nothing to send.
func (w *watched) addTo(change *api.OverviewChange, h *herder.Herder) *api.OverviewChange {
	progress, revisions := w.progress, w.revisions
	if w.name != "" {
		if now, err := h.StatusReader.Progress(w.name); err == nil {
			progress, revisions = now, h.Dashboard.Revisions(w.name)
			revisions.Logs, _ = w.logs.Load().(string)
		}
	}
	revisions.Function = w.functionRevision(h)
	progressed, revised := !reflect.DeepEqual(progress, w.progress), revisions != w.revisions
	if change == nil && (progressed || revised) {
		change = &api.OverviewChange{Connectors: []api.Brief{}, Gone: []string{}}
	}
	if progressed {
		w.progress, change.Progress = progress, progress
	}
	if revised {
		w.revisions, change.Revisions = revisions, &revisions
	}
	return change
}

// functionRevision returns the time at which this stream last saw the function change. A hash would be derived from
// settings and records that readers may not see.
func (w *watched) functionRevision(h *herder.Herder) string {
	if w.functionName == "" {
		return ""
	}
	now, _ := h.FunctionManager.Function(w.functionName) // nil if it does not exist, which is news, too
	if w.revisions.Function != "" && reflect.DeepEqual(now, w.function) {
		return w.revisions.Function
	}
	w.function = now
	return strconv.FormatInt(time.Now().UnixMilli(), 10)
}

// watchLogs updates the revision of the logs until the request ends. It has its own goroutine, because a node that is
// away would delay the stream.
func (w *watched) watchLogs(s *Server, r *http.Request) {
	for {
		if logs, err := s.gather(r, w.name); err == nil {
			sum := int64(0) // of all lines, because the clocks of nodes differ and a new line may not be the last
			for _, l := range logs.Lines {
				sum += l.Seq
			}
			w.logs.Store(fmt.Sprint(len(logs.Lines), sum))
		}
		select {
		case <-r.Context().Done():
			return
		case <-time.After(logsEvery):
		}
	}
}

// changeOf returns what differs between two overviews; nil: nothing.
func changeOf(last, now *api.Overview) *api.OverviewChange {
	out := &api.OverviewChange{Connectors: []api.Brief{}, Gone: []string{}}
	if last == nil {
		out.Connectors, out.Links = now.Connectors, now.Links
		return out
	}
	if last == now {
		return nil
	}
	were := make(map[string]api.Brief, len(last.Connectors))
	for _, b := range last.Connectors {
		were[b.Name] = b
	}
	for _, b := range now.Connectors {
		if was, there := were[b.Name]; !there || was != b {
			out.Connectors = append(out.Connectors, b)
		}
		delete(were, b.Name)
	}
	for name := range were {
		out.Gone = append(out.Gone, name)
	}
	slices.Sort(out.Gone)
	same := slices.EqualFunc(last.Links, now.Links, func(a, b api.Link) bool {
		return a.From == b.From && a.To == b.To && a.Topics == b.Topics && slices.Equal(a.Names, b.Names)
	})
	if !same {
		out.Links = now.Links
	}
	if same && len(out.Connectors) == 0 && len(out.Gone) == 0 &&
		last.Leader == now.Leader && last.Workers == now.Workers && last.WorkersAlive == now.WorkersAlive {
		return nil
	}
	return out
}
