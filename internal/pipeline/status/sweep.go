package status

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// notableSweep is the shortest sweep that the status describes.
const notableSweep = 5 * time.Second

// SweepLimits has the RowsPerSecond and the Servers of a control.View.
type SweepLimits struct {
	RowsPerSecond int
	Servers       map[string]control.Server
}

// SweepLimitsOf returns the limits of a pipeline's sweep. rates has the budgets of servers.
func SweepLimitsOf(p *stored.Pipeline, rates map[string]int) SweepLimits {
	if own := p.Verify().RowsPerSecond; own > 0 {
		return SweepLimits{RowsPerSecond: own}
	}
	l := SweepLimits{Servers: map[string]control.Server{}}
	add := func(part, url string, kind connectors.Kind) {
		server := control.Server{
			Name: p.Spec.Name + "/" + part, RowsPerSecond: cmp.Or(rates[""], stored.DefaultRowsPerSecond),
		}
		if a, err := definition.ParseAddress(url, kind); err == nil && a.Host != "" {
			server.Name = strings.Join(a.Servers(), ",")
			for _, one := range a.Hosts() {
				server.RowsPerSecond = cmp.Or(rates[config.ServerName(one.Host, one.PortOrDefault())], server.RowsPerSecond)
			}
		}
		l.Servers[part] = server
		l.RowsPerSecond = min(cmp.Or(l.RowsPerSecond, server.RowsPerSecond), server.RowsPerSecond)
	}
	for _, s := range p.Spec.Sources {
		add(cmp.Or(s.Name, api.RoleSource), s.URL, connectors.KindSource)
	}
	for _, t := range p.Spec.Targets {
		if can := p.End(definition.NameOf(t)).AsTarget(); !can.Events && !can.Log {
			add(definition.NameOf(t), t.URL, connectors.KindSink)
		}
	}
	return l
}

// SweepNotes says how long a sweep takes, and for which targets it yields.
func SweepNotes(p *stored.Pipeline, copies *control.Pipeline) (notes []string) {
	if took := copies.SweepTime(); took >= notableSweep {
		limit := "its share of the node setting " + config.NodeSweepRate
		if p.Verify().RowsPerSecond > 0 {
			limit = "verify.rows_per_second"
		}
		note := fmt.Sprintf("A sweep, which compares all rows, takes about %s with %s.", roughly(took), limit)
		if pause := copies.LargePause(); pause > p.CompareEvery() {
			note += fmt.Sprintf(" Large tables then rest for %s, unless you set verify.every.", roughly(pause))
		}
		notes = append(notes, note)
	}
	noted := map[string]bool{}
	for _, id := range copies.Select(func(id control.ID, c control.Copy) bool {
		return c.Order.Action == control.Compare && c.Cause == "" && copies.Lags(id)
	}) {
		action := "runs slowly"
		if copies.Yields(id) {
			action = "waits"
		}
		if !noted[id.Target] {
			notes = append(notes, fmt.Sprintf("The sweep of %s %s while that target catches up.", id.Target, action))
		}
		noted[id.Target] = true
	}
	return notes
}

// roughly rounds a duration to the largest unit of which it has at least two.
func roughly(d time.Duration) string {
	const day = 24 * time.Hour
	unit, name := time.Second, "seconds"
	switch {
	case d >= 2*day:
		unit, name = day, "days"
	case d >= 2*time.Hour:
		unit, name = time.Hour, "hours"
	case d >= 2*time.Minute:
		unit, name = time.Minute, "minutes"
	}
	return humanize.Comma(int64(d.Round(unit)/unit)) + " " + name
}
