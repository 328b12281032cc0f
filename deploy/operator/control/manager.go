package control

import (
	"context"
	"hash/maphash"
	"time"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/client-go/util/workqueue"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/builder"
	"sigs.k8s.io/controller-runtime/pkg/controller"
	"sigs.k8s.io/controller-runtime/pkg/predicate"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"
	"sigs.k8s.io/controller-runtime/pkg/source"

	"github.com/millrace/millrace/deploy/operator/v1alpha1"
	"github.com/millrace/millrace/internal/api"
)

// Options of the operator.
type Options struct {
	// Rest calls the Millrace cluster.
	Rest *api.Client
	// Every is the interval at which the cluster is asked for changes.
	Every time.Duration
	// Patience is for how long a deleted resource waits for a cluster that does not delete.
	Patience time.Duration
}

// Pauses between attempts that fail: they double from the first to the last.
const (
	firstPause = time.Second
	lastPause  = 5 * time.Minute
)

// parallel is how many resources of a kind are looked at at once: creating a connector may wait for its database.
const parallel = 8

// Scheme has the types that the operator reads and writes.
func Scheme() *runtime.Scheme {
	s := runtime.NewScheme()
	_ = v1alpha1.AddToScheme(s) // it has no errors
	return s
}

// knowsPipelines is false after an upgrade by users who install the CRDs themselves, until they add the new one.
func knowsPipelines(mapper meta.RESTMapper) bool {
	_, err := mapper.RESTMapping(v1alpha1.GroupVersion.WithKind("Pipeline").GroupKind(), v1alpha1.GroupVersion.Version)
	return !meta.IsNoMatchError(err)
}

// Add adds the operator's loops to a manager.
func Add(m ctrl.Manager, o Options) error {
	w := &watch{rest: o.Rest, every: o.Every, seed: maphash.MakeSeed()}
	base := func() *loop {
		return &loop{
			kube: m.GetClient(), live: m.GetAPIReader(), events: m.GetEventRecorder("millrace-operator"), down: w.down,
			every: o.Every, patience: o.Patience,
		}
	}
	c := &connectors{loop: base(), rest: o.Rest}
	c.kind = c
	f := &functions{loop: base(), rest: o.Rest}
	f.kind = f
	p := &pipelines{loop: base(), rest: o.Rest}
	p.kind = p
	pauses := workqueue.NewTypedItemExponentialFailureRateLimiter[reconcile.Request]
	for _, k := range []struct {
		l   *loop
		ask func(context.Context) (map[string]any, error)
	}{{c.loop, askConnectors(o.Rest)}, {f.loop, askFunctions(o.Rest)}, {p.loop, askPipelines(o.Rest)}} {
		if k.l == p.loop && !knowsPipelines(m.GetRESTMapper()) {
			m.GetLogger().Info("Kubernetes lacks the kind Pipeline; to use it, install its CRD and restart the operator")
			continue
		}
		err := ctrl.NewControllerManagedBy(m).
			// A generation does not change with annotations, which ask for a restart, and not with the status.
			For(k.l.kind.empty(), builder.WithPredicates(predicate.Or(
				predicate.GenerationChangedPredicate{}, predicate.AnnotationChangedPredicate{}))).
			WatchesRawSource(source.Func(func(_ context.Context, q queue) error {
				k.l.began = time.Now() // before the first resource is looked at
				w.add(&watched{kind: k.l.kind, queue: q, ask: k.ask})
				return nil
			})).
			WithOptions(controller.Options{
				MaxConcurrentReconciles: parallel,
				RateLimiter:             pauses(firstPause, lastPause),
			}).
			Complete(k.l)
		if err != nil {
			return err
		}
	}
	return m.Add(w)
}
