package planning

import (
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/expansion"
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
	{expansion.DesignsKey, "for: application between MongoDB databases", "false"},
	{contract.InstalledSchemaKey, contract.InstalledSchemaKey, "false"},
}

// checkKeysRelease refuses a new value of a gated key during a rolling upgrade.
func (p *planRun) checkKeysRelease(isUpgraded func() bool) {
	for _, m := range p.Next.Members {
		for _, gate := range gatedKeys {
			value := m.Config[gate.key]
			matters := value != "" && !strings.EqualFold(strings.TrimSpace(value), gate.harmless)
			if matters && value != p.Old.Member(m.Name).Config[gate.key] && !isUpgraded() {
				p.add(api.SeverityError, m.Part, connectors.Finding{
					Code: connectors.CodeInvalidConfig, Fix: "Upgrade all nodes first.",
					Message: "A node runs an earlier release, which ignores " + gate.setting + ".",
				})
			}
		}
	}
}
