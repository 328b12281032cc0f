package herder

import (
	"reflect"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
)

func init() {
	spec := configdef.New()
	for class, kind := range map[string]connectors.Kind{
		"overview-source": connectors.KindSource, "overview-sink": connectors.KindSink,
		"overview-transform": connectors.KindTransform,
	} {
		p := connectors.Plugin{Class: class, Kind: kind, Version: "1", Spec: spec}
		if kind == connectors.KindSource {
			p.NewSource = func() connectors.SourceTask { return nil }
		} else if kind == connectors.KindSink {
			p.NewSink = func() connectors.SinkTask { return nil }
		}
		connectors.Register(p)
	}
}

// Topics join connectors: by name, by pattern, and over a transform; those without a writer or reader show that.
func TestLinks(t *testing.T) {
	t.Parallel()
	of := func(name, kind string, topics []string, config map[string]string) *state.Connector {
		config["connector.class"] = "overview-" + kind
		return &state.Connector{Name: name, Config: config, Topics: topics}
	}
	got := linksOf([]*state.Connector{
		of("shop", "source", []string{"shop.a", "shop.b", "shop.c", "shop.d"}, map[string]string{}),
		of("young", "source", nil, map[string]string{"topic": "young"}),
		of("mask", "transform", []string{"clean", "other", "shop.a"},
			map[string]string{"topics": "shop.a", "transform.output.topic": "clean"}),
		of("lake", "sink", nil, map[string]string{"topics.regex": `shop\..*`}),
		of("table", "sink", []string{"clean"}, map[string]string{"topics": "clean, outside"}),
	})
	want := []api.Link{
		{From: "", To: "table", Topics: 1, Names: []string{"outside"}},
		{From: "mask", To: "", Topics: 1, Names: []string{"other"}},
		{From: "mask", To: "table", Topics: 1, Names: []string{"clean"}},
		{From: "shop", To: "lake", Topics: 4, Names: []string{"shop.a", "shop.b", "shop.c"}},
		{From: "shop", To: "mask", Topics: 1, Names: []string{"shop.a"}},
		{From: "young", To: "", Topics: 1, Names: []string{"young"}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

func TestRound2(t *testing.T) {
	t.Parallel()
	for x, want := range map[float64]float64{
		0: 0, -1: -1, 7: 7, 99.6: 100, 1234: 1200, 0.31415: 0.31, 0.0299: 0.03,
		98765: 99000,
	} {
		if got := round2(x); got != want {
			t.Errorf("%v became %v instead of %v", x, got, want)
		}
	}
}

// A history forgets what is older than an hour, and connectors that are gone.
func TestHistoryIsBounded(t *testing.T) {
	t.Parallel()
	var x history
	begin := time.Now()
	for i := range 2 * historyPoints {
		now := begin.Add(time.Duration(i) * historyStep)
		fresh := map[string]moment{"stays": {at: now.UnixMilli()}}
		if i < 3 {
			fresh["gone"] = moment{at: now.UnixMilli()}
		}
		x.add(fresh, now.Add(-historyPoints*historyStep).UnixMilli())
	}
	if n := len(x.connectors["stays"]); n != historyPoints+1 {
		t.Errorf("%d points instead of %d", n, historyPoints+1)
	}
	if _, there := x.connectors["gone"]; there {
		t.Error("a connector that is gone for an hour is still there")
	}
}
