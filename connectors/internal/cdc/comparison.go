package cdc

import (
	"strings"

	"github.com/millrace/millrace/internal/verify/contract"
)

// DescribeSource returns the layout that the shared keys of a config give a source's records. It is
// the common part of contract.SourceDescriber.
func DescribeSource(config map[string]string) contract.SourceLayout {
	layout := contract.SourceLayout{Added: []string{RowColumn}}
	if shard := strings.TrimSpace(config[KeyShard]); shard != "" {
		layout.Added = append(layout.Added, shard)
	}
	for op := range strings.SplitSeq(config[KeySkipped], ",") {
		layout.SkipsDeletes = layout.SkipsDeletes || strings.EqualFold(strings.TrimSpace(op), "d")
	}
	return layout
}
