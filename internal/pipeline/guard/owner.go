package guard

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// OwnerState says who may write to a table without a take-over. Targets store its values.
type OwnerState string

const (
	// Owned admits all connectors of the owning pipeline.
	Owned OwnerState = "owned"
	// Released means that the pipeline was deleted. It also admits a claim with Replaces.
	Released OwnerState = "released"
	// CuttingOver means that a cut-over has begun. It admits only the recorded connector, which
	// must deliver late changes before the cut-over is repeated.
	CuttingOver OwnerState = "cutting_over"
	// HandedOver means that an application has the table. It admits no connector.
	HandedOver OwnerState = "handed_over"
)

// Owner is the record that a target keeps for a table. The zero value means that it has none.
type Owner struct {
	Pipeline string `json:"pipeline"`
	// Connector is the sink that has last changed the record.
	Connector string     `json:"connector"`
	State     OwnerState `json:"state"`
	// Token must be named by a take-over. Each new owner and each cut-over changes it, so an old
	// definition cannot repeat its take-over.
	Token string `json:"token"`
	// Shared admits other pipelines that merge shards. Earlier releases let them share a table.
	Shared bool `json:"shared,omitempty"`
}

// Claim describes a sink that wants to write to a table.
type Claim struct {
	Pipeline, Connector string
	// TakeOver has the tokens of the records that a user has chosen to override.
	TakeOver []string
	// Replaces means that a user has agreed to replace the copy of a deleted pipeline.
	Replaces bool
	// Merges means that the sink expects the rows of other shards in its tables.
	Merges bool
}

// Inherit returns the first record of a table that a sink has written under an earlier release.
func Inherit(c Claim) Owner {
	o, _ := Decide(Owner{}, c, true)
	o.Shared = c.Merges
	return o
}

// Decide reports whether a sink may write to a table, and returns the record that the target must
// have before the first write. exists is false if the table is missing, which frees its name.
func Decide(o Owner, c Claim, exists bool) (next Owner, allowed bool) {
	claimed := Owner{Pipeline: c.Pipeline, Connector: c.Connector, State: Owned, Token: o.nextToken(c.Connector)}
	switch {
	case o == Owner{}, o.Token != "" && slices.Contains(c.TakeOver, o.Token):
		return claimed, true
	case o.State == Owned && o.Pipeline == c.Pipeline, o.Shared && c.Merges:
		return o, true
	case o.HadCutover() && o.Connector == c.Connector: // it must not create a table that the application has dropped
		return o, o.State == CuttingOver
	case !exists, o.State == Released && (o.Pipeline == c.Pipeline || c.Replaces):
		return claimed, true
	}
	return o, false
}

// HadCutover reports whether an application may have written to the table.
func (o Owner) HadCutover() bool { return o.State == CuttingOver || o.State == HandedOver }

// CutOver returns the record after a step of a sink's cut-over: CuttingOver or HandedOver. It
// reports false if the table is not the sink's. A repeated step changes nothing.
func (o Owner) CutOver(c Claim, step OwnerState) (next Owner, allowed bool) {
	if o.HadCutover() && o.Connector == c.Connector {
		if step == HandedOver {
			o.State = step
		}
		return o, true
	}
	if _, allowed := Decide(o, c, true); !allowed {
		return o, false
	}
	return Owner{Pipeline: c.Pipeline, Connector: c.Connector, State: step, Token: o.nextToken(c.Connector)}, true
}

// Release returns the record after the deletion of a pipeline. The record of a cut-over stays.
func (o Owner) Release(pipeline string) Owner {
	if o.State == Owned && o.Pipeline == pipeline && !o.Shared {
		o.State = Released
	}
	return o
}

// nextToken is the same for tables with the same history, so that one token takes them all over.
// Its first letter keeps YAML from reading it as a number.
func (o Owner) nextToken(connector string) string {
	sum := sha256.Sum256([]byte(o.Token + " " + connector))
	return fmt.Sprintf("t%x", sum[:5])
}
