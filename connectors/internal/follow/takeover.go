package follow

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

// singleTokensMax is the number of tables for which a plan names a token each.
const singleTokensMax = 10

// Claimant is a sink as the rule of ownership sees it.
type Claimant struct{ guard.Claim }

// ClaimantOf reads the config of a sink.
func ClaimantOf(config map[string]string) Claimant {
	return Claimant{guard.Claim{
		Pipeline: config[contract.PipelineKey], Connector: config["name"],
		TakeOver: contract.Tokens(config[contract.TakeOverKey]), Merges: tables.FollowingOf(config).Merge,
	}}
}

// ClaimOf returns the sink's claim to one table.
func (c Claimant) ClaimOf(table string, o guard.Owner) guard.Claim {
	if len(c.TakeOver) > 0 && slices.Contains(c.TakeOver, singleToken(table, o)) {
		c.TakeOver = []string{o.Token}
	}
	return c.Claim
}

// singleToken takes over one table. The record's own token also fits the owner's other tables.
func singleToken(table string, o guard.Owner) string {
	sum := sha256.Sum256([]byte(table))
	return fmt.Sprintf("%s-%x", o.Token, sum[:3])
}

// describeOwner completes the sentence "the table belongs to …".
func describeOwner(o guard.Owner) string {
	switch {
	case o.HadCutover():
		return "an application, since the cut-over of pipeline " + o.Pipeline
	case o.State == guard.Released:
		return "the deleted pipeline " + o.Pipeline
	}
	return "pipeline " + o.Pipeline
}

// adviseOwned returns the ways out for tables with one record.
func adviseOwned(o guard.Owner, names ...string) string {
	if o.HadCutover() {
		return "Remove this pipeline, or choose another database. To destroy the application's changes instead, add " +
			"take_over: [" + o.Token + "] to the target"
	}
	tokens := []string{o.Token}
	if len(names) <= singleTokensMax {
		tokens = nil
		for _, table := range names {
			tokens = append(tokens, singleToken(table, o))
		}
	}
	return "Choose another name with a route, or exclude the table. To replace that pipeline's rows instead, add " +
		"take_over: [" + strings.Join(tokens, ", ") + "] to the target"
}

// ErrOwned returns the error of a table whose record refuses the sink.
func ErrOwned(table string, o guard.Owner) error {
	err := fmt.Errorf("table %s belongs to %s. %s", table, describeOwner(o), adviseOwned(o, table))
	return connectors.WithCode(err, connectors.CodeTableOwned, "")
}

func isOwned(err error) bool {
	code, _ := connectors.CodeOf(err)
	return code == connectors.CodeTableOwned
}

// PlanOwners adds a finding with CodeTableOwned to the plan of each table whose record refuses the
// sink. Tables with the same record get the same finding, whose message lacks only their names.
func PlanOwners(ctx context.Context, ledger Ledger, config map[string]string, plans []connectors.TargetPlan) {
	claimant := ClaimantOf(config)
	claimant.Replaces = true // the plan warns of each table that its load replaces
	var names []string
	for _, p := range plans {
		if p.Exists {
			names = append(names, p.Name)
		}
	}
	if claimant.Pipeline == "" || len(names) == 0 {
		return
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	owners, err := ledger.ReadOwners(ctx, names)
	if err != nil { // the sink checks them before it writes
		plans[0].Findings = append(plans[0].Findings, connectors.Finding{
			Code: connectors.CodeCheckFailed,
		}.WithMessage("The plan cannot read the owners of the tables: %v", err))
		return
	}
	refused := map[guard.Owner][]string{}
	for _, table := range names {
		o := owners[table]
		if _, allowed := guard.Decide(o, claimant.ClaimOf(table, o), true); !allowed {
			refused[o] = append(refused[o], table)
		}
	}
	for i, p := range plans {
		o := owners[p.Name]
		if _, found := slices.BinarySearch(refused[o], p.Name); found {
			plans[i].Findings = append(p.Findings, connectors.Finding{
				Code: connectors.CodeTableOwned, Message: "These tables belong to " + describeOwner(o),
				Fix: adviseOwned(o, refused[o]...) + ".",
			})
		}
	}
}

// ListingLedger is a Ledger that can find the tables of a pipeline.
type ListingLedger interface {
	Ledger
	// ListOwners returns at least the records that name a pipeline.
	ListOwners(ctx context.Context, pipeline string) (map[string]guard.Owner, error)
}

// ReleaseTables is the common part of contract.TableReleaser.
func ReleaseTables(ctx context.Context, ledger ListingLedger, config map[string]string) error {
	pipeline := config[contract.PipelineKey]
	owners, err := ledger.ListOwners(ctx, pipeline)
	released := map[string]guard.Owner{}
	for table, o := range owners {
		if next := o.Release(pipeline); next != o {
			released[table] = next
		}
	}
	if err != nil || len(released) == 0 {
		return err
	}
	return ledger.WriteOwners(ctx, released)
}
