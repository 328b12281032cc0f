package control

import (
	"context"
	"testing"

	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/millrace/millrace/deploy/operator/v1alpha1"
)

// outdatedCache is a client that reads an earlier copy of one function.
type outdatedCache struct {
	client.Client
	earlier *v1alpha1.Function
}

func (c outdatedCache) Get(_ context.Context, _ client.ObjectKey, o client.Object, _ ...client.GetOption) error {
	*o.(*v1alpha1.Function) = *c.earlier.DeepCopy()
	return nil
}

// The operator corrects a wrong status, even if its cache has an older copy in which the status is right.
func TestOutdatedCache(t *testing.T) {
	t.Parallel()
	p := newPlace(t).start()
	f := p.function("cached")
	p.create(f)
	p.until(f, v1alpha1.Ready, metav1.ConditionTrue, "Deployed")
	p.stop()
	cache := outdatedCache{p.kube, f.DeepCopy()}
	meta.FindStatusCondition(f.Status.Conditions, v1alpha1.Ready).Reason = "Applying"
	if err := p.kube.Status().Update(t.Context(), f); err != nil {
		t.Fatal(err)
	}
	operator := &functions{rest: node, loop: &loop{
		kube: cache, live: p.kube, events: &events.FakeRecorder{}, down: func() error { return nil },
	}}
	operator.kind = operator
	request := reconcile.Request{NamespacedName: client.ObjectKeyFromObject(f)}
	if _, err := operator.Reconcile(t.Context(), request); err != nil {
		t.Fatal(err)
	}
	p.until(f, v1alpha1.Ready, metav1.ConditionTrue, "Deployed")
}
