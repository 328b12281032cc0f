package v1alpha1

import (
	"slices"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime"
)

// Written by hand: the tool that generates such code would add more to the build than these lines are. A test fills all
// fields and looks for shared memory.

func ref[T any](p *T) *T {
	if p == nil {
		return nil
	}
	v := *p
	return &v
}

// DeepCopy copies all settings.
func (s Settings) DeepCopy() Settings { return runtime.DeepCopyJSON(s) }

func (s Shared) copied() Shared {
	s.Conditions = slices.Clone(s.Conditions)
	return s
}

// DeepCopy copies the connector.
func (c *Connector) DeepCopy() *Connector {
	out := *c
	out.ObjectMeta = *c.ObjectMeta.DeepCopy()
	out.Spec.TasksMax, out.Spec.Config = ref(c.Spec.TasksMax), c.Spec.Config.DeepCopy()
	out.Status.Shared, out.Status.LastRequest = c.Status.copied(), ref(c.Status.LastRequest)
	if o := c.Status.Offsets; o != nil {
		list := slices.Clone(o.Offsets)
		for i := range list {
			list[i] = runtime.DeepCopyJSON(list[i])
		}
		out.Status.Offsets = &Listed{Time: o.Time, Offsets: list}
	}
	return &out
}

// DeepCopyObject copies the connector.
func (c *Connector) DeepCopyObject() runtime.Object { return c.DeepCopy() }

// DeepCopyObject copies the list.
func (l *ConnectorList) DeepCopyObject() runtime.Object {
	out := &ConnectorList{TypeMeta: l.TypeMeta, ListMeta: copiedMeta(l.ListMeta), Items: slices.Clone(l.Items)}
	for i := range out.Items {
		out.Items[i] = *l.Items[i].DeepCopy()
	}
	return out
}

// DeepCopy copies the function.
func (f *Function) DeepCopy() *Function {
	out := *f
	out.ObjectMeta = *f.ObjectMeta.DeepCopy()
	out.Spec.Settings, out.Spec.Code = f.Spec.Settings.DeepCopy(), ref(f.Spec.Code)
	if s := f.Spec.Scale; s != nil {
		out.Spec.Scale = &Scale{
			Min: ref(s.Min), Max: ref(s.Max), IdleTimeoutMS: ref(s.IdleTimeoutMS), DrainTargetMS: ref(s.DrainTargetMS),
			Auto: ref(s.Auto), MaxCalls: ref(s.MaxCalls), MaxRate: ref(s.MaxRate),
		}
	}
	out.Status.Shared, out.Status.Connectors = f.Status.copied(), slices.Clone(f.Status.Connectors)
	return &out
}

// DeepCopyObject copies the function.
func (f *Function) DeepCopyObject() runtime.Object { return f.DeepCopy() }

// DeepCopyObject copies the list.
func (l *FunctionList) DeepCopyObject() runtime.Object {
	out := &FunctionList{TypeMeta: l.TypeMeta, ListMeta: copiedMeta(l.ListMeta), Items: slices.Clone(l.Items)}
	for i := range out.Items {
		out.Items[i] = *l.Items[i].DeepCopy()
	}
	return out
}

func copiedMeta(m metav1.ListMeta) metav1.ListMeta { return *m.DeepCopy() }
