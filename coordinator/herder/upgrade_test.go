package herder

import (
	"errors"
	"strings"
	"testing"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/pipeline/stored"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// formerSpec has a value that the conversion replaces, so the pipeline's digest changes.
const formerSpec = `{"heals": true, "steps": [{"function": "f", "on_error": "park"}]}`

func TestConversionContinuesAfterCrash(t *testing.T) {
	t.Parallel()
	image := pipelineImage(formerSpec, "a", "x")
	image.Pipelines = append(image.Pipelines, &commandv1.Pipeline{Name: "q", Spec: formerSpec})
	// Each leader stores one command, and crashes. The next one starts from a Raft snapshot.
	for remaining := 2; ; remaining-- {
		s, err := state.FromImage(image)
		if err != nil {
			t.Fatal(err)
		}
		commands, err := Conversions(s)
		if err != nil || len(commands) != remaining {
			t.Fatalf("%d commands, want %d: %v", len(commands), remaining, err)
		}
		if remaining == 0 {
			break
		}
		if result := s.Apply(s.Index()+1, commands[0]); result.Err != nil {
			t.Fatal(result.Err)
		}
		image = s.Image()
	}
	for _, p := range image.Pipelines {
		if !strings.Contains(p.Spec, `"on_error":"suspend-row"`) {
			t.Errorf("%s has the spec %s", p.Name, p.Spec)
		}
	}
	if len(image.Connectors) != 1 || image.Connectors[0].TargetState != stored.Running {
		t.Errorf("the connectors are %v", image.Connectors)
	}
}

func TestRestoreConvertsItsBackup(t *testing.T) {
	t.Parallel()
	restore := func(latest stored.Fingerprint) *commandv1.Image {
		r := &restoration{image: pipelineImage(formerSpec, "a", "x"), latest: map[string]stored.Fingerprint{"p": latest}}
		r.image.Index, r.image.Cluster.IndexBase = 1005, 1000
		if err := errors.Join(r.convertPipelines(), r.holdOutdated()); err != nil {
			t.Fatal(err)
		}
		return r.image
	}
	_, unconverted := onlyPipeline(t, pipelineImage(formerSpec, "a", "x"))
	_, converted := onlyPipeline(t, restore(unconverted))
	_, edited := onlyPipeline(t, pipelineImage(`{"exclude": ["t"]}`, "a", "x"))
	for name, latest := range map[string]stored.Fingerprint{
		"lost before the upgrade": unconverted, "lost after it": converted, "edited": edited,
	} {
		p, _ := onlyPipeline(t, restore(latest))
		if p.Outdated != nil != (name == "edited") || p.Spec.Steps[0].OnError != "suspend-row" || p.Index != 1006 {
			t.Errorf("%s: the restored pipeline is %+v", name, p)
		}
	}
}

func TestDamagedPipelinesDoNotStopARestore(t *testing.T) {
	t.Parallel()
	r := &restoration{image: pipelineImage(formerSpec, "a", "x")}
	r.image.Functions = nil
	r.image.Pipelines = append(r.image.Pipelines, &commandv1.Pipeline{Name: "q", Spec: `{"cut off`})
	if err := r.convertPipelines(); err != nil || len(r.notes) != 1 {
		t.Fatalf("notes %q: %v", r.notes, err)
	}
	if p, q := r.image.Pipelines[0], r.image.Pipelines[1]; p.Spec != formerSpec || q.Spec != `{"cut off` {
		t.Errorf("the damaged pipelines have become %v and %v", p, q)
	}
}
