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
		// A skipped truncation is the default, and reaches the copies as a reload.
		switch strings.ToLower(strings.TrimSpace(op)) {
		case "c":
			layout.SkipsInserts = true
		case "u":
			layout.SkipsUpdates = true
		case "d":
			layout.SkipsDeletes = true
		}
	}
	return layout
}
