package herder

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/pipeline/stored"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

// pipelineImage has the pipeline p, whose only connector calls a function.
func pipelineImage(spec, connector, digest string) *commandv1.Image {
	return &commandv1.Image{
		Cluster: &commandv1.SetCluster{ClusterId: "c"},
		Pipelines: []*commandv1.Pipeline{
			{Name: "p", Spec: spec, Members: []*commandv1.PipelineMember{{Connector: connector}}},
		},
		Connectors: []*commandv1.ConnectorImage{{
			Name: connector, Config: map[string]string{state.FunctionKey: "f"},
			TargetState: commandv1.TargetState_TARGET_STATE_RUNNING,
		}},
		Functions: []*commandv1.Function{{
			Name: "f", Current: "1", Versions: []*commandv1.FunctionVersion{{Version: "1", Digest: digest}},
		}},
	}
}

func onlyPipeline(t *testing.T, image *commandv1.Image) (*stored.Pipeline, stored.Fingerprint) {
	t.Helper()
	s, err := state.FromImage(image)
	if err != nil || len(s.Connectors()) != 1 {
		t.Fatalf("%v: %v", image, err)
	}
	p := pipelinesOf(s, "p")[0]
	return p, fingerprintOf(s, p)
}

func TestRestoreOfChangedPipelines(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		later *commandv1.Image
		note  string
	}{
		{pipelineImage(`{}`, "a", "x"), ""},
		{pipelineImage(`{"exclude": ["t"]}`, "a", "x"), "its latest file"},
		{pipelineImage(`{}`, "b", "x"), "its latest file"},
		{pipelineImage(`{}`, "a", "y"), "settings of function f"},
		{pipelineImage(`{"cut_over": true}`, "a", "x"), "had a cut-over"},
		{pipelineImage(`{"intent": {"stage": "delete"}}`, "a", "x"), "was deleted"},
	} {
		_, latest := onlyPipeline(t, test.later)
		restoreInto := func(live *commandv1.Image) *restoration {
			r := &restoration{image: pipelineImage(`{}`, "a", "x"), latest: map[string]stored.Fingerprint{"p": latest}}
			if err := errors.Join(r.keepLater(live), r.holdOutdated()); err != nil {
				t.Fatal(err)
			}
			return r
		}
		if p, got := onlyPipeline(t, restoreInto(test.later).image); p.Outdated != nil || !got.Equal(latest) {
			t.Errorf("the same cluster has %+v, want %+v", got, latest)
		}
		live := &commandv1.Image{}
		for range 2 { // a second restore must not take the first one's pipeline for the latest
			r := restoreInto(live)
			p, _ := onlyPipeline(t, r.image)
			isHeld := p.Outdated != nil && p.Members[0].State == commandv1.TargetState_TARGET_STATE_STOPPED
			if isHeld != (test.note != "") || p.CutOver != latest.CutOver || !strings.Contains(fmt.Sprint(r.notes), test.note) {
				t.Errorf("a new cluster has %+v with the notes %q, want %q", p, r.notes, test.note)
			}
			live = r.image
		}
	}
}
