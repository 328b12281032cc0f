package fleet

import (
	"math"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors/transform"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

func TestRoom(t *testing.T) {
	t.Parallel()
	waits := Sample{Elapsed: time.Second, CPU: time.Millisecond, Bytes: 100}
	for name, c := range map[string]struct {
		room Room
		used Sample
		want int
	}{
		"not measured":               {Room{Cores: 2}, Sample{}, 2},
		"computes on a busy machine": {Room{Cores: 2}, Sample{Elapsed: time.Second, CPU: time.Second / 2}, 2},
		"waits":                      {Room{Cores: 2}, waits, 15},
		"little memory":              {Room{Cores: 2, Bytes: 550}, waits, 5},
		"the node's setting":         {Room{Cores: 2, Max: 3}, waits, 3},
	} {
		if got := fill(&c.room, "a", c.used); got != c.want {
			t.Errorf("%s: %d instances, want %d", name, got, c.want)
		}
		if first, _ := c.room.Admit(Claim{Task: "a", First: true}); first == nil {
			t.Errorf("%s: a first instance was refused", name)
		}
	}
}

// fill returns the number of further instances that a task gets.
func fill(r *Room, task string, used Sample) int {
	for n := 0; ; n++ {
		slot, displaced := r.Admit(Claim{Task: task, Version: task})
		if slot == nil {
			return n
		}
		slot.Observe(used)
		r.Remove(displaced)
	}
}

func TestTasksShareFullRoom(t *testing.T) {
	t.Parallel()
	room := &Room{Cores: 2}
	waits, computes := Sample{Elapsed: time.Second}, Sample{Elapsed: time.Second, CPU: time.Second}
	got := [4]int{fill(room, "a", waits), fill(room, "b", waits), fill(room, "a", waits), fill(room, "c", computes)}
	if want := [4]int{15, 7, 0, 2}; got != want {
		t.Errorf("the tasks got %v instances, want %v", got, want)
	}
}

// The caps hold whichever tasks have received their new share, and a steady load uses all of them.
func TestDivide(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		users := make([]User, 1+random.IntN(6))
		caps := Caps{Calls: len(users) + random.IntN(200), Rate: 1 + 1000*random.Float64()}
		for round := range 30 {
			steady := round >= 25
			var held Caps
			for i, share := range Divide(caps, users) {
				u := &users[i]
				if share.Calls < 1 || share.Rate <= 0 {
					t.Fatalf("seed %d: the share %v is no cap", seed, share)
				}
				held.Calls += max(share.Calls, u.Share.Calls, u.InFlight)
				held.Rate += max(share.Rate, u.Share.Rate)
				*u = User{Share: share, Busy: random.IntN(2) == 0, InFlight: random.IntN(u.Share.Calls + 1)}
				if steady {
					u.Busy, u.InFlight = i == 0, 0
				}
			}
			if held.Calls > caps.Calls || held.Rate > caps.Rate*(1+startRate) {
				t.Fatalf("seed %d: the tasks hold %v of %v", seed, held, caps)
			}
			usesAll := held.Calls == caps.Calls && math.Abs(held.Rate-caps.Rate) < 1e-6
			if round == 29 && (!usesAll || users[0].Share.Rate < caps.Rate*0.79) {
				t.Fatalf("seed %d: %v is divided into %v", seed, caps, users)
			}
		}
	}
}

func TestWorkersWanted(t *testing.T) {
	t.Parallel()
	spread := map[string]int32{"": 4, "b": 4, "c": 4}
	for load, want := range map[*clusterv1.FunctionLoad]int{
		nil:                 0,
		{Instances: spread}: 0,
		{Backlog: 9, Instances: map[string]int32{"": 4}}:                         0,
		{Backlog: 9, Instances: spread, InstancesWanted: 99, Limit: "rate"}:      3,
		{Backlog: 9, Instances: spread, InstancesWanted: 17, Limit: "workers"}:   5,
		{Backlog: 9, Instances: spread, InstancesWanted: 9999, Limit: "workers"}: 6,
	} {
		if got := WorkersWanted(3, []*clusterv1.FunctionLoad{load}); got != want {
			t.Errorf("%v: %d, want %d", load, got, want)
		}
	}
}

func TestKeysMatchConnector(t *testing.T) {
	t.Parallel()
	for _, key := range []string{InstancesMax, CallsMax, CallsPerSecond, OrderBy, OnSlow} {
		if _, declared := transform.Spec().Lookup(key); !declared {
			t.Errorf("%s is not declared", key)
		}
	}
	v, _ := transform.Spec().Parse(map[string]string{InstancesMax: Auto})
	if least, most := transform.Instances(v); least != 0 || most != AutoInstancesMax {
		t.Errorf("auto has %d to %d instances", least, most)
	}
}
