package control

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/api/meta"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/tools/events"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"
	"sigs.k8s.io/controller-runtime/pkg/log"
	"sigs.k8s.io/controller-runtime/pkg/reconcile"

	"github.com/millrace/millrace/deploy/operator/v1alpha1"
	"github.com/millrace/millrace/internal/api/fault"
)

// resource is a Connector, a Function or a Pipeline.
type resource interface {
	client.Object
	// Target is its name in the cluster.
	Target() string
	// Kept: what it names in the cluster outlives it.
	Kept() bool
	Common() *v1alpha1.Shared
}

// kind is what the loops of connectors and functions do differently.
type kind interface {
	empty() resource
	list(ctx context.Context) ([]resource, error)
	// sync brings the cluster to what the resource says, and fills in the status. Its errors are refusals, or pass by
	// themselves.
	sync(ctx context.Context, o resource) (verdict, error)
	// remove deletes the object of the resource. After a refusal, the resource stays.
	remove(ctx context.Context, o resource) error
}

// verdict is the condition Ready, and when to look again; 0: when something changes.
type verdict struct {
	status  metav1.ConditionStatus
	reason  string
	message string
	again   time.Duration
}

// Reasons of conditions.
const (
	reasonAccepted    = "Accepted"
	reasonInvalid     = "Invalid"     // the cluster refuses the spec
	reasonExists      = "Exists"      // somebody else's connector or function has the name
	reasonUnavailable = "Unavailable" // the cluster does not answer, or cannot do it now
	reasonApplying    = "Applying"    // the cluster has the change, and does not run it yet
	reasonDeleting    = "Deleting"
)

// refusal is an error that a change of the resource or of the cluster ends, and nothing else.
type refusal struct {
	reason string
	cause  error
}

func (r *refusal) Error() string { return r.cause.Error() }
func (r *refusal) Unwrap() error { return r.cause }

// refused makes a refusal of an error of REST, if it is one.
func refused(err error) error {
	switch fault.KindOf(err) {
	case fault.Invalid, fault.Unsupported:
		return &refusal{reasonInvalid, err}
	default:
		return err
	}
}

// soon is when to look again after a change: the cluster takes a moment to carry it out.
const soon = time.Second

// loop reconciles the resources of one kind.
type loop struct {
	kind kind
	// kube reads from a cache, live from the API server.
	kube   client.Client
	live   client.Reader
	events events.EventRecorder
	// down returns why the cluster can't be reached, as far as the last look at all of it tells.
	down func() error
	// every is the interval of the watch's polls.
	every time.Duration
	// patience is for how long a deleted resource waits for the cluster, from began on: while no operator ran, nobody
	// tried.
	patience time.Duration
	began    time.Time
}

// Reconcile looks at one resource.
func (l *loop) Reconcile(ctx context.Context, req reconcile.Request) (reconcile.Result, error) {
	o := l.kind.empty()
	// The cache may lack the status that the last round wrote. If the new status equalled the cached one, nothing would
	// be saved, and the resource would stay at Applying.
	if err := l.live.Get(ctx, req.NamespacedName, o); err != nil {
		return reconcile.Result{}, client.IgnoreNotFound(err)
	}
	var again time.Duration
	var err error
	if o.GetDeletionTimestamp() != nil {
		again, err = l.remove(ctx, o)
	} else {
		again, err = l.apply(ctx, o)
	}
	if apierrors.IsConflict(err) || apierrors.IsNotFound(err) {
		// Somebody has changed the resource meanwhile.
		return reconcile.Result{RequeueAfter: 200 * time.Millisecond}, nil
	}
	return reconcile.Result{RequeueAfter: again}, err
}

func (l *loop) apply(ctx context.Context, o resource) (time.Duration, error) {
	// Without a finalizer Kubernetes deletes the resource at once.
	guarded := controllerutil.AddFinalizer(o, v1alpha1.Finalizer)
	if o.Kept() {
		guarded = controllerutil.RemoveFinalizer(o, v1alpha1.Finalizer) && !guarded
	}
	if guarded {
		if err := l.kube.Update(ctx, o); err != nil {
			return 0, fmt.Errorf("cannot update the finalizer: %w", err)
		}
	}
	before, ok := o.DeepCopyObject().(resource)
	if !ok {
		return 0, errors.New("the copy of the resource has an unexpected type") // never: copies keep their type
	}
	v, err := verdict{}, l.down()
	if err == nil {
		v, err = l.kind.sync(ctx, o)
	}
	if apierrors.ReasonForError(err) != metav1.StatusReasonUnknown {
		return 0, err // Kubernetes' word, which says nothing of the cluster
	}
	l.judge(o, v, err)
	if saveErr := l.save(ctx, before, o); saveErr != nil {
		return 0, saveErr
	}
	if err == nil && v.again == 0 && !equality.Semantic.DeepEqual(before, o) {
		// The new status may show a state that began and ended between two polls, such as a restart. The watch then
		// sees no change, and would never wake the loop.
		return 2 * l.every, nil
	}
	return v.again, err
}

// judge writes the conditions.
func (l *loop) judge(o resource, v verdict, err error) {
	s, generation := o.Common(), o.GetGeneration()
	s.ObservedGeneration = generation
	set := func(kind string, status metav1.ConditionStatus, reason, message string) {
		meta.SetStatusCondition(&s.Conditions, metav1.Condition{
			Type: kind, Status: status, Reason: reason, Message: message, ObservedGeneration: generation,
		})
	}
	no, final := errors.AsType[*refusal](err)
	if !final {
		meta.RemoveStatusCondition(&s.Conditions, v1alpha1.Stalled)
	}
	switch {
	case err == nil:
		set(v1alpha1.Accepted, metav1.ConditionTrue, reasonAccepted, "")
		set(v1alpha1.Ready, v.status, v.reason, brief(v.message))
	case final:
		set(v1alpha1.Accepted, metav1.ConditionFalse, no.reason, brief(err.Error()))
		set(v1alpha1.Ready, metav1.ConditionFalse, no.reason, brief(err.Error()))
		set(v1alpha1.Stalled, metav1.ConditionTrue, no.reason, brief(err.Error()))
	default:
		// What the cluster accepted before, it still has.
		was := meta.FindStatusCondition(s.Conditions, v1alpha1.Accepted)
		if was == nil || was.ObservedGeneration != generation {
			set(v1alpha1.Accepted, metav1.ConditionUnknown, reasonUnavailable, brief(err.Error()))
		}
		set(v1alpha1.Ready, metav1.ConditionUnknown, reasonUnavailable, brief(err.Error()))
	}
}

// save stores the status if it has changed, and tells of new conditions.
func (l *loop) save(ctx context.Context, before, now resource) error {
	if equality.Semantic.DeepEqual(before, now) {
		return nil
	}
	if err := l.kube.Status().Update(ctx, now); err != nil {
		return fmt.Errorf("cannot update the status: %w", err)
	}
	was := meta.FindStatusCondition(before.Common().Conditions, v1alpha1.Ready)
	is := meta.FindStatusCondition(now.Common().Conditions, v1alpha1.Ready)
	if is == nil || was != nil && was.Reason == is.Reason && was.Message == is.Message {
		return nil
	}
	severity := "Normal"
	if is.Status != metav1.ConditionTrue && is.Reason != reasonApplying {
		severity = "Warning"
	}
	log.FromContext(ctx).Info(is.Message, "ready", is.Status, "reason", is.Reason)
	l.tell(now, severity, is.Reason, is.Message)
	return nil
}

// tell makes an event, which `kubectl describe` shows.
func (l *loop) tell(o resource, severity, reason, message string) {
	const limit = 1000 // Kubernetes refuses longer ones than 1024 bytes
	l.events.Eventf(o, nil, severity, reason, "Reconcile", "%s", cut(message, limit))
}

// remove deletes what the resource names in the cluster, and then lets go of the resource. It gives up when the
// cluster has not done it in time: a cluster that is gone must not hold a namespace for ever.
func (l *loop) remove(ctx context.Context, o resource) (time.Duration, error) {
	if !controllerutil.ContainsFinalizer(o, v1alpha1.Finalizer) {
		return 0, nil
	}
	if o.Common().Owned && !o.Kept() {
		err := l.down()
		if err == nil {
			err = l.kind.remove(ctx, o)
		}
		if _, isRefused := errors.AsType[*refusal](err); isRefused {
			return l.waits(ctx, o, err, retryDeletion)
		}
		if err != nil && fault.KindOf(err) != fault.NotFound {
			since := o.GetDeletionTimestamp().Time
			if l.began.After(since) {
				since = l.began
			}
			if left := time.Until(since.Add(l.patience)); left > 0 {
				err = fmt.Errorf("the operator will retry the deletion for %v: %w", l.patience, err)
				return l.waits(ctx, o, err, left)
			}
			text := fmt.Sprintf("%s stays in the Millrace cluster, because it could not be deleted for %v: %v",
				o.Target(), l.patience, err)
			log.FromContext(ctx).Info(text)
			l.tell(o, "Warning", "GaveUp", text)
		}
	}
	return 0, l.letGo(ctx, o)
}

// waits says why a resource is still there.
func (l *loop) waits(ctx context.Context, o resource, cause error, left time.Duration) (time.Duration, error) {
	before, ok := o.DeepCopyObject().(resource)
	if !ok {
		return 0, cause
	}
	meta.SetStatusCondition(&o.Common().Conditions, metav1.Condition{
		Type: v1alpha1.Ready, Status: metav1.ConditionFalse, Reason: reasonDeleting, ObservedGeneration: o.GetGeneration(),
		Message: brief(cause.Error()),
	})
	o.Common().ObservedGeneration = o.GetGeneration()
	return min(left, retryDeletion), l.save(ctx, before, o)
}

// retryDeletion is how long a deletion that failed waits for the next attempt.
const retryDeletion = 5 * time.Second

func (l *loop) letGo(ctx context.Context, o resource) error {
	controllerutil.RemoveFinalizer(o, v1alpha1.Finalizer)
	if err := l.kube.Update(ctx, o); err != nil {
		return fmt.Errorf("cannot remove the finalizer: %w", err)
	}
	return nil
}

// claim marks something as the resource's own before it exists in the cluster: after a crash between the two steps the
// operator still knows that it is its own.
func (l *loop) claim(ctx context.Context, o resource) error {
	if o.Common().Owned {
		return nil
	}
	marked, ok := o.DeepCopyObject().(resource)
	if !ok {
		return errors.New("the copy of the resource has an unexpected type")
	}
	marked.Common().Owned = true
	if err := l.kube.Status().Update(ctx, marked); err != nil {
		return fmt.Errorf("claim %s: %w", o.Target(), err)
	}
	o.Common().Owned = true
	o.SetResourceVersion(marked.GetResourceVersion())
	return nil
}

// adopt takes over something that exists, if the resource allows it and no other resource has it.
func (l *loop) adopt(ctx context.Context, o resource, what string) error {
	if o.GetAnnotations()[v1alpha1.Adopt] != "true" {
		return &refusal{reasonExists, fmt.Errorf(
			"%s %s exists in the cluster and is not managed by this resource; to take it over, add the annotation %s=true",
			what, o.Target(), v1alpha1.Adopt)}
	}
	others, err := l.kind.list(ctx)
	if err != nil {
		return err
	}
	for _, other := range others {
		if other.Target() == o.Target() && other.Common().Owned && other.GetUID() != o.GetUID() {
			return &refusal{reasonExists, fmt.Errorf("%s %s is managed by the resource %s in namespace %s",
				what, o.Target(), other.GetName(), other.GetNamespace())}
		}
	}
	if err := l.claim(ctx, o); err != nil {
		return err
	}
	l.tell(o, "Normal", "Adopted", what+" "+o.Target()+" is now managed by this resource")
	return nil
}

// note stores at once what of the status differs from before.
func (l *loop) note(ctx context.Context, before, o resource) error {
	after, ok := o.DeepCopyObject().(resource)
	if !ok {
		return errors.New("the copy of the resource has an unexpected type")
	}
	if err := l.kube.Status().Patch(ctx, after, client.MergeFrom(before)); err != nil {
		return fmt.Errorf("cannot update the status: %w", err)
	}
	o.SetResourceVersion(after.GetResourceVersion())
	return nil
}

// request returns what an annotation asks for, as the API server has it now: the cache may still have one that was
// carried out.
func (l *loop) request(ctx context.Context, o resource, annotation string) (string, error) {
	if o.GetAnnotations()[annotation] == "" {
		return "", nil
	}
	now := l.kind.empty()
	if err := l.live.Get(ctx, client.ObjectKeyFromObject(o), now); err != nil {
		return "", fmt.Errorf("cannot read the annotation %s: %w", annotation, err)
	}
	return now.GetAnnotations()[annotation], nil
}

// finish takes an annotation off, unless it has another value by now.
func (l *loop) finish(ctx context.Context, o resource, annotation, value string) error {
	path := "/metadata/annotations/" + strings.ReplaceAll(annotation, "/", "~1")
	patch, err := json.Marshal([]map[string]string{
		{"op": "test", "path": path, "value": value},
		{"op": "remove", "path": path},
	})
	if err != nil {
		return fmt.Errorf("cannot encode a patch: %w", err)
	}
	now := l.kind.empty()
	now.SetName(o.GetName())
	now.SetNamespace(o.GetNamespace())
	if err := l.kube.Patch(ctx, now, client.RawPatch("application/json-patch+json", patch)); err != nil {
		return fmt.Errorf("cannot remove the annotation %s: %w", annotation, err)
	}
	o.SetResourceVersion(now.GetResourceVersion())
	o.SetAnnotations(now.GetAnnotations())
	return nil
}

// brief bounds a condition's message.
func brief(message string) string { return cut(strings.TrimSpace(message), 2000) }

// cut shortens a text to at most limit bytes, at the end of a character.
func cut(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	const more = " …"
	return strings.ToValidUTF8(text[:limit-len(more)], "") + more
}
