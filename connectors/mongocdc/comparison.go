package mongocdc

import (
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/internal/verify/contract"
)

// DescribeSource implements contract.SourceDescriber.
func (*source) DescribeSource(config map[string]string) contract.SourceLayout {
	return cdc.DescribeSource(config)
}
