package control

import (
	"errors"
	"fmt"
	"reflect"
	"testing"
	"time"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/millrace/millrace/deploy/operator/v1alpha1"
	"github.com/millrace/millrace/internal/api/fault"
)

func (p *place) function(name string) *v1alpha1.Function {
	return &v1alpha1.Function{
		Namespace: p.ns, Name: name,
		Spec: v1alpha1.FunctionSpec{
			Name:     p.name(name),
			Settings: v1alpha1.Settings{"function.address": "127.0.0.1:1", "function.start.timeout.ms": int64(500)},
			Scale:    &v1alpha1.Scale{Max: new(int64(2))},
		},
	}
}

// The status shows a rollback that follows the deployment before the operator has looked at the cluster again.
func TestQuickRollback(t *testing.T) {
	t.Parallel()
	p := newPlace(t)
	p.opt.Every = 2 * time.Second
	p.start()
	f := p.function("undone")
	p.create(f)
	p.until(f, v1alpha1.Ready, metav1.ConditionTrue, "Deployed")
	looks := p.gate.count("GET /millrace/v1/functions")
	eventually(t, "the operator has seen version 1", func() error {
		if p.gate.count("GET /millrace/v1/functions") == looks {
			return errors.New("it has not looked")
		}
		return nil
	})
	look := func() any {
		all, err := askFunctions(node)(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		return all[f.Target()]
	}
	before := look()
	edit(p, f, func(f *v1alpha1.Function) { f.Spec.Settings["function.address"] = "127.0.0.1:2" })
	p.until(f, v1alpha1.Ready, metav1.ConditionTrue, "Deployed")
	if _, err := node.RollbackFunction(t.Context(), f.Target(), ""); err != nil {
		t.Fatal(err)
	}
	if reflect.DeepEqual(before, look()) {
		t.Errorf("the watch sees no change: %v", before)
	}
	p.until(f, v1alpha1.Ready, metav1.ConditionTrue, "OtherVersion")
}

// A version is deployed once for each change of the resource, so a rollback by hand stays.
func TestFunctionVersions(t *testing.T) {
	t.Parallel()
	p := newPlace(t).start()
	f := p.function("mask")
	p.create(f)
	p.until(f, v1alpha1.Ready, metav1.ConditionTrue, "Deployed")
	if f.Status.CurrentVersion != "1" || f.Status.DeployedVersion != "1" {
		t.Errorf("status %+v", f.Status)
	}
	edit(p, f, func(f *v1alpha1.Function) { f.Spec.Settings["function.address"] = "127.0.0.1:2" })
	p.until(f, v1alpha1.Ready, metav1.ConditionTrue, "Deployed")
	have, err := node.Function(t.Context(), f.Target())
	if err != nil || have.Current != "2" || len(have.Versions) != 2 || *have.Scale.Max != 2 {
		t.Fatalf("the cluster has %+v, %v", have, err)
	}
	if s := have.Versions[1].Settings; s["function.address"] != "127.0.0.1:2" || s["function.start.timeout.ms"] != "500" {
		t.Errorf("the cluster has the settings %v", s)
	}
	if _, err := node.RollbackFunction(t.Context(), f.Target(), ""); err != nil {
		t.Fatal(err)
	}
	mention(t, p.until(f, v1alpha1.Ready, metav1.ConditionTrue, "OtherVersion"), "version 1")
	annotate(p, f, "example.com/note", "wakes the operator")
	p.stop()
	p.start()
	p.until(f, v1alpha1.Ready, metav1.ConditionTrue, "OtherVersion")
	if n := p.gate.changes(f.Target()); fmt.Sprint(n) != fmt.Sprintf("map[PUT /millrace/v1/functions/%s:2]", f.Target()) {
		t.Errorf("requests: %v", n)
	}

	edit(p, f, func(f *v1alpha1.Function) { f.Spec.Settings["function.adress"] = "x" })
	mention(t, p.until(f, v1alpha1.Accepted, metav1.ConditionFalse, reasonInvalid), "function.adress")
	edit(p, f, func(f *v1alpha1.Function) { delete(f.Spec.Settings, "function.adress") })
	p.until(f, v1alpha1.Ready, metav1.ConditionTrue, "Deployed")

	// What is deleted by hand comes back.
	if err := node.DeleteFunction(t.Context(), f.Target()); err != nil {
		t.Fatal(err)
	}
	eventually(t, "a deleted function", func() error {
		_, err := node.Function(t.Context(), f.Target())
		return err
	})
}

// A function that a connector uses is deleted after the connector, whatever Kubernetes deletes first.
func TestFunctionInUse(t *testing.T) {
	t.Parallel()
	p := newPlace(t)
	p.opt.Patience = time.Minute
	p.start()
	f := p.function("used")
	p.create(f)
	p.until(f, v1alpha1.Ready, metav1.ConditionTrue, "Deployed")
	c := p.source("user")
	c.Spec.Class = "transform"
	c.Spec.Config = v1alpha1.Settings{
		"topics": p.name("in"), "transform.output.topic": p.name("out"), "function.name": f.Target(),
		"topic.creation.default.partitions": int64(1), "topic.creation.default.replication.factor": int64(1),
	}
	p.create(c)
	// Nobody serves the function's address.
	mention(t, p.until(f, v1alpha1.Ready, metav1.ConditionFalse, "TasksFailed"), c.Target()+"-0")
	if err := p.kube.Delete(t.Context(), f); err != nil {
		t.Fatal(err)
	}
	mention(t, p.until(f, v1alpha1.Ready, metav1.ConditionFalse, reasonDeleting), c.Target())
	if err := p.kube.Delete(t.Context(), c); err != nil {
		t.Fatal(err)
	}
	p.gone(c)
	p.gone(f)
	if _, err := node.Function(t.Context(), p.name("used")); fault.KindOf(err) != fault.NotFound {
		t.Errorf("the function is still in the cluster: %v", err)
	}
}
