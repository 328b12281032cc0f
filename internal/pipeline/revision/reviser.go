package revision

import (
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// Reviser compares new definitions with the stored pipelines.
type Reviser struct{ cluster stored.Cluster }

// NewReviser returns the Reviser of a cluster.
func NewReviser(cluster stored.Cluster) *Reviser { return &Reviser{cluster: cluster} }
