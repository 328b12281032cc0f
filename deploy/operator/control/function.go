package control

import (
	"context"
	"errors"
	"fmt"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/millrace/millrace/deploy/operator/v1alpha1"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

// functions deploys the functions of resources, once for each generation: a second deployment of a version would undo
// a rollback.
type functions struct {
	*loop
	rest *api.Client
}

func (k *functions) empty() resource { return &v1alpha1.Function{} }

func (k *functions) list(ctx context.Context) ([]resource, error) {
	var l v1alpha1.FunctionList
	if err := k.kube.List(ctx, &l); err != nil {
		return nil, fmt.Errorf("list functions: %w", err)
	}
	out := make([]resource, len(l.Items))
	for i := range l.Items {
		out[i] = &l.Items[i]
	}
	return out, nil
}

func (k *functions) remove(ctx context.Context, o resource) error {
	return k.rest.DeleteFunction(ctx, o.Target())
}

func (k *functions) sync(ctx context.Context, o resource) (verdict, error) {
	f, ok := o.(*v1alpha1.Function)
	if !ok {
		return verdict{}, errors.New("not a function")
	}
	have, err := k.rest.Function(ctx, f.Target())
	missing := fault.KindOf(err) == fault.NotFound
	switch {
	case err != nil && !missing:
		return verdict{}, err
	case !missing && !f.Status.Owned:
		if err := k.adopt(ctx, f, "function"); err != nil {
			return verdict{}, err
		}
	}
	if missing || f.Status.DeployedGeneration != f.Generation {
		if have, err = k.deploy(ctx, f, missing); err != nil {
			return verdict{}, err
		}
	}
	f.Status.CurrentVersion, f.Status.Connectors = have.Current, have.Connectors
	return works(have, f.Status.DeployedVersion), nil
}

func (k *functions) deploy(ctx context.Context, f *v1alpha1.Function, missing bool) (*api.Function, error) {
	in, err := deployment(f)
	if err != nil {
		return nil, err
	}
	if err := k.claim(ctx, f); err != nil {
		return nil, err
	}
	have, err := k.rest.DeployFunction(ctx, f.Target(), in)
	if err != nil {
		if kind := fault.KindOf(err); kind == fault.Unavailable || kind == fault.Internal {
			return nil, err
		}
		f.Status.Owned = !missing
		return nil, &refusal{reasonInvalid, err}
	}
	version := have.Current
	switch {
	case f.Spec.Version != "":
		version = f.Spec.Version
	case have.Shadow != nil: // the function's gate demands it
		version = have.Shadow.Version
	}
	f.Status.DeployedGeneration, f.Status.DeployedVersion = f.Generation, version
	k.tell(f, "Normal", "Deployed", "deployed version "+version)
	return have, nil
}

// deployment is the body of REST's request.
func deployment(f *v1alpha1.Function) (api.DeployFunction, error) {
	settings, err := flat(f.Spec.Settings)
	in := api.DeployFunction{Version: f.Spec.Version, Settings: settings}
	if c := f.Spec.Code; c != nil {
		in.Code = &api.FunctionCode{Digest: c.Digest, File: c.File}
	}
	if s := f.Spec.Scale; s != nil {
		small := func(n *int64) *int {
			if n == nil {
				return nil
			}
			return new(int(*n))
		}
		in.Scale = &api.FunctionScale{
			Min: small(s.Min), Max: small(s.Max), IdleTimeoutMS: s.IdleTimeoutMS, DrainTargetMS: s.DrainTargetMS,
			Auto: s.Auto, MaxCalls: small(s.MaxCalls), MaxRate: s.MaxRate,
		}
	}
	return in, err
}

// works judges a function by the tasks that use it.
func works(have *api.Function, deployed string) verdict {
	failed, first := 0, ""
	for _, t := range have.Tasks {
		if t.Error != "" {
			failed++
			if first == "" {
				first = fmt.Sprintf("%s-%d: %s", t.Connector, t.Task, fault.Gist(t.Error))
			}
		}
	}
	switch {
	case failed > 0:
		return verdict{
			status: metav1.ConditionFalse, reason: "TasksFailed",
			message: fmt.Sprintf("version %s does not work in %d of %d tasks; %s", have.Current, failed, len(have.Tasks), first),
		}
	case have.Current != deployed:
		// A rollback, a shadow or a canary: somebody decided so.
		return verdict{
			status: metav1.ConditionTrue, reason: "OtherVersion",
			message: fmt.Sprintf("the cluster uses version %s; this resource deployed %s", have.Current, deployed),
		}
	}
	return verdict{status: metav1.ConditionTrue, reason: "Deployed", message: "the cluster uses version " + have.Current}
}
