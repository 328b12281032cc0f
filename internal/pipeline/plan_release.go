package pipeline

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/verify/contract"
)

// gatedKeys are the keys that a worker before cluster protocol 8 ignores, with a wrong copy as the
// result. checkPadding gates config.TrimChar.
var gatedKeys = []struct {
	key string
	// setting is the name in the pipeline file. harmless is the value that such a worker follows anyway.
	setting, harmless string
}{
	{config.TableComplete, "complete", ""},
	{config.StreamProtect, "protect", ""},
	{config.RecordDecimal, config.RecordDecimal, "auto"},
	{config.RecordDateOrder, config.RecordDateOrder, "auto"},
	{config.RecordNulls, config.RecordNulls, ""},
	{"paging.appends", "paging.appends", "true"},
	{"mongodb.values", "mongodb.values", "extended"},
	{designsKey, "for: application between MongoDB databases", "false"},
	{contract.InstalledSchemaKey, contract.InstalledSchemaKey, "false"},
}

// checkKeysRelease refuses a new value of a gated key during a rolling upgrade.
func (p *planner) checkKeysRelease(isUpgraded func() bool) {
	for _, m := range p.next.Members {
		for _, gate := range gatedKeys {
			value := m.Config[gate.key]
			matters := value != "" && !strings.EqualFold(strings.TrimSpace(value), gate.harmless)
			if matters && value != p.old.member(m.Name).Config[gate.key] && !isUpgraded() {
				p.add(api.SeverityError, m.Part, connectors.Finding{
					Code: connectors.CodeInvalidConfig, Fix: "Upgrade all nodes first.",
					Message: "A node runs an earlier release, which ignores " + gate.setting + ".",
				})
			}
		}
	}
}

// placeOnUpgradedWorkers keeps a pipeline with complete deliveries away from earlier releases, which
// would apply the deletes that a sink must skip (I10). The plan sees only the live nodes, and an
// older worker can return later. Members that need the names of enums stay away from them too.
func placeOnUpgradedWorkers(members []Member) {
	hasDeliveries := slices.ContainsFunc(members, func(m Member) bool { return m.Config[config.TableComplete] != "" })
	for _, m := range members {
		if hasDeliveries {
			m.Config[config.PlacementLabels] = joinList(m.Config[config.PlacementLabels], config.DeliveriesLabel+"=true")
		}
		if m.needsEnumNames() {
			m.Config[config.PlacementLabels] = joinList(m.Config[config.PlacementLabels], config.EnumsLabel+"=true")
		}
	}
}
