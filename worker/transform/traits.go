package transform

import (
	"context"
	"fmt"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// Traits receives the declarations of a function that starts with the context of WithTraits.
type Traits struct {
	// OnlyDeterministic fails the start of any other function, before it gets its config.
	OnlyDeterministic bool
	// OnlyDescribe fails the start of every function at that point.
	OnlyDescribe bool
	// Described is set once the function has described itself.
	Described, Deterministic bool
	// Deletes means that the function gets deletes, and so may change keys and tables.
	Deletes bool
	// Transactions means that the function handles whole transactions.
	Transactions bool
}

type traitsKey struct{}

// WithTraits returns a context with which the start of a function fills t.
func WithTraits(ctx context.Context, t *Traits) context.Context {
	return context.WithValue(ctx, traitsKey{}, t)
}

// noteTraits fills the context's Traits, if it has any. options is nil for a function of records.
func noteTraits(ctx context.Context, options *transformv1.ChangeOptions) error {
	t, ok := ctx.Value(traitsKey{}).(*Traits)
	if !ok {
		return nil
	}
	t.Described, t.Deterministic, t.Deletes = true, options.GetDeterministic() && !options.GetState(), options.GetDeletes()
	t.Transactions = options.GetTransactions()
	if t.OnlyDescribe {
		return errRefused
	}
	if t.OnlyDeterministic && !t.Deterministic {
		return fmt.Errorf("%w: it is not deterministic", errRefused)
	}
	return nil
}
