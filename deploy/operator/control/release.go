package control

import (
	"context"
	"fmt"

	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/controller/controllerutil"

	"github.com/millrace/millrace/deploy/operator/v1alpha1"
)

// Release takes the finalizer off all resources in the namespaces; none: in all. Without an operator nothing else
// would, and they could not be deleted. It returns how many had one.
func Release(ctx context.Context, kube client.Client, namespaces []string) (int, error) {
	if len(namespaces) == 0 {
		namespaces = []string{""}
	}
	released := 0
	for _, namespace := range namespaces {
		var connectors v1alpha1.ConnectorList
		var functions v1alpha1.FunctionList
		var pipelines v1alpha1.PipelineList
		lists := []client.ObjectList{&connectors, &functions}
		if knowsPipelines(kube.RESTMapper()) {
			lists = append(lists, &pipelines)
		}
		for _, l := range lists {
			if err := kube.List(ctx, l, client.InNamespace(namespace)); err != nil {
				return released, fmt.Errorf("list resources: %w", err)
			}
		}
		var all []resource
		for i := range connectors.Items {
			all = append(all, &connectors.Items[i])
		}
		for i := range functions.Items {
			all = append(all, &functions.Items[i])
		}
		for i := range pipelines.Items {
			all = append(all, &pipelines.Items[i])
		}
		for _, o := range all {
			before, ok := o.DeepCopyObject().(client.Object)
			if !ok || !controllerutil.RemoveFinalizer(o, v1alpha1.Finalizer) {
				continue
			}
			patch := client.MergeFromWithOptions(before, client.MergeFromWithOptimisticLock{})
			if err := kube.Patch(ctx, o, patch); client.IgnoreNotFound(err) != nil {
				return released, fmt.Errorf("release %s/%s: %w", o.GetNamespace(), o.GetName(), err)
			}
			released++
		}
	}
	return released, nil
}
