package herder

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/function/workload"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// Classes describes the connector classes for people who choose one.
func Classes() []api.Class {
	out := []api.Class{}
	for _, p := range connectors.All() {
		out = append(out, api.Class{Class: p.Class, Aliases: orEmpty(p.Aliases), Kind: string(p.Kind), Doc: p.Doc})
	}
	return out
}

// Dashboard sums up all connectors for the console and the metrics.
type Dashboard struct {
	cluster     clusterView
	optional    optionalCluster
	status      *StatusReader
	load        *LoadHistory
	comparisons func() *api.Comparisons
	outside     *OutsideUsage

	links   links
	audited audited
}

// Overview describes all connectors in a few words each, and the topics that join them.
func (db *Dashboard) Overview() *api.Overview {
	i := db.cluster.Info()
	out := &api.Overview{ClusterID: i.ClusterId, Leader: i.LeaderId, Connectors: []api.Brief{}}
	for _, n := range i.Nodes {
		if n.Worker {
			out.Workers++
			if db.cluster.WorkerAlive(n.Id) {
				out.WorkersAlive++
			}
		}
	}
	var all []*state.Connector
	db.cluster.View(func(s *state.State) { all = s.Connectors() })
	audited := db.audited.of(all)
	for _, c := range all {
		out.Connectors = append(out.Connectors, db.brief(c, audited[c]))
	}
	out.Links = db.links.of(all)
	return out
}

// Revisions returns the revisions of a connector's endpoints, except that of its logs.
func (db *Dashboard) Revisions(name string) (out api.Revisions) {
	log := db.optional.eventLog()
	term, _ := log.Term()
	var event, change uint64
	if list := log.Events(name); len(list) > 0 {
		event = list[len(list)-1].Number
	}
	db.cluster.View(func(s *state.State) {
		for _, c := range slices.Backward(s.History()) {
			if c.Name == name {
				change = c.Index
				break
			}
		}
	})
	out.Events = fmt.Sprint(term.Since.UnixMilli(), term.Restored, event, change)
	out.History = strconv.FormatInt(db.load.history.latest(name), 10)
	for _, c := range db.comparisons().Comparisons {
		if c.Asked.Source == name || c.Asked.Sink == name {
			out.Comparisons += fmt.Sprint(c.ID, " ", c.State, " ", len(c.Reports), len(c.Remarks), c.Rows, ";")
		}
	}
	return out
}

// severity orders states: an overview shows the worst of a connector's.
var severity = []string{"FAILED", "STALLED", "UNASSIGNED", "RESTARTING", "RUNNING", "PAUSED", "STOPPED"}

func worse(a, b string) bool { return slices.Index(severity, a) < slices.Index(severity, b) }

func (db *Dashboard) brief(c *state.Connector, audited bool) api.Brief {
	out := api.Brief{Name: c.Name, Class: c.Config[config.ConnectorClass], Kind: "unknown", Tasks: len(c.TaskConfigs)}
	if p, ok := connectors.Lookup(out.Class); ok {
		out.Kind = string(p.Kind)
	}
	db.cluster.View(func(s *state.State) { out.Pipeline = s.PipelineOf(c.Name) })
	out.Function, _ = state.FunctionOf(c.Config)
	units := db.cluster.units(c)
	head := units[state.PlanningHalf]
	out.State, out.Problem = head.state, fault.Gist(head.s.GetTrace())
	if audited {
		out.Ledger, out.VerifiedUnixMS = verdict(head.s.GetAudit())
	} else if out.Kind != string(connectors.KindSink) {
		out.Ledger = "off"
	}
	sum := api.Moment{LagRecords: -1, LagMS: -1}
	for i := range c.TaskConfigs {
		u := units[int32(i)]
		at, problem := u.state, fault.Gist(u.s.GetTrace())
		p := u.s.GetProgress()
		if stall := p.GetStall(); at == "RUNNING" && stall != nil {
			at, problem = "STALLED", "waits for "+stall.WaitsFor
		}
		switch at {
		case "RUNNING":
			out.Running++
		case "FAILED":
			out.Failed++
		}
		if worse(at, out.State) {
			out.State, out.Problem = at, problem
		}
		if p != nil {
			lag := workload.LagOf(p, time.Now())
			add(&sum, p.RecordsPerSecond, lag.Records, lag.MS)
		}
	}
	if c.Target == commandv1.TargetState_TARGET_STATE_STOPPED && out.State == "UNASSIGNED" {
		out.State = "STOPPED"
	}
	if out.State == "UNASSIGNED" && out.Problem == "" {
		out.Problem = db.cluster.nowhere(c)
	}
	out.Problem = cmp.Or(out.Problem, dataProblem(db.status.judge(c, units)))
	out.RecordsPerSecond = round2(sum.RecordsPerSecond)
	out.LagRecords, out.LagMS = round2(float64(sum.LagRecords)), round2(float64(sum.LagMS))
	return out
}

// add adds a task to the sums of its connector: rates and records add up, the largest delay counts.
func add(sum *api.Moment, rate float64, lag, lagMS int64) {
	sum.RecordsPerSecond += rate
	if lag >= 0 {
		sum.LagRecords = max(sum.LagRecords, 0) + lag
	}
	sum.LagMS = max(sum.LagMS, lagMS)
}

// round2 rounds to two significant digits.
func round2(x float64) float64 {
	if x == 0 {
		return 0
	}
	unit := math.Pow(10, math.Floor(math.Log10(math.Abs(x)))-1)
	if unit >= 1 {
		return math.Round(x/unit) * unit
	}
	return math.Round(x/unit) / math.Round(1/unit) // a division by a whole number leaves no 0.30000000000000004
}

// links are computed anew when a connector has changed: thousands of topics would take long to join every second.
type links struct {
	mu   sync.Mutex // guards: from, out
	from []*state.Connector
	out  []api.Link
}

func (l *links) of(all []*state.Connector) []api.Link {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.out == nil || !slices.Equal(l.from, all) {
		l.from, l.out = all, linksOf(all)
	}
	return l.out
}

// namesMost is how many names of topics a link has.
const namesMost = 3

// linksOf finds which connectors pass topics to which.
func linksOf(all []*state.Connector) []api.Link { return join(wiring(all)) }

// wiring finds the connectors that write and read each topic.
func wiring(all []*state.Connector) (writers, readers map[string][]string) {
	writers, readers = map[string][]string{}, map[string][]string{}
	var patterns []func(topic string) // who reads by a pattern is known when all topics are
	for _, c := range all {
		p, ok := connectors.Lookup(c.Config[config.ConnectorClass])
		if !ok {
			continue
		}
		if p.Kind == connectors.KindSource {
			note(writers, c.Name, append(list(c.Config["topic"]), c.Topics...)) // it may not have written yet
			continue
		}
		reads := list(c.Config[config.Topics])
		match := func(string) bool { return false }
		if rx := c.Config[config.TopicsRegex]; rx != "" {
			if re, err := regexp.Compile("^(?:" + rx + ")$"); err == nil {
				match = re.MatchString
			}
		}
		patterns = append(patterns, func(topic string) {
			if match(topic) {
				note(readers, c.Name, []string{topic})
			}
		})
		note(readers, c.Name, reads)
		if p.Kind == connectors.KindSink {
			continue
		}
		writes := []string{c.Config["transform.output.topic"]}
		for _, t := range c.Topics {
			if !slices.Contains(reads, t) && !match(t) {
				writes = append(writes, t)
			}
		}
		note(writers, c.Name, writes)
	}
	for _, topic := range slices.Sorted(maps.Keys(writers)) {
		for _, look := range patterns {
			look(topic)
		}
	}
	return writers, readers
}

// list splits a config's list of topics.
func list(s string) (out []string) {
	for item := range strings.SplitSeq(s, ",") {
		if item = strings.TrimSpace(item); item != "" {
			out = append(out, item)
		}
	}
	return out
}

// note adds a connector to those of each topic.
func note(of map[string][]string, connector string, topics []string) {
	for _, t := range topics {
		if t != "" && !slices.Contains(of[t], connector) {
			of[t] = append(of[t], connector)
		}
	}
}

// join makes a link of all topics that have the same writer and reader.
func join(writers, readers map[string][]string) []api.Link {
	type pair struct{ from, to string }
	topics := map[pair][]string{}
	nobody := []string{""}
	for t, from := range writers {
		to := readers[t]
		if len(to) == 0 {
			to = nobody
		}
		for _, w := range from {
			for _, r := range to {
				topics[pair{w, r}] = append(topics[pair{w, r}], t)
			}
		}
	}
	for t, to := range readers {
		if len(writers[t]) == 0 {
			for _, r := range to {
				topics[pair{"", r}] = append(topics[pair{"", r}], t)
			}
		}
	}
	out := []api.Link{}
	for p, names := range topics {
		slices.Sort(names)
		out = append(out, api.Link{From: p.from, To: p.to, Topics: len(names), Names: names[:min(len(names), namesMost)]})
	}
	slices.SortFunc(out, func(a, b api.Link) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To)) })
	return out
}
