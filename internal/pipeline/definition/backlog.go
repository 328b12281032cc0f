package definition

import (
	"math"

	"github.com/dustin/go-humanize"

	"github.com/millrace/millrace/internal/api"
)

// defaultMaxBacklog exceeds the default lead of a load, so that loads do not reach it.
const defaultMaxBacklog = 10 * humanize.GByte

func checkMaxBacklog(text string) error {
	if bytes, err := humanize.ParseBytes(text); text != "" && (err != nil || bytes < humanize.KByte) {
		return invalid("max_backlog", "write a size of at least 1kB, such as 50GB")
	}
	return nil
}

// MaxBacklog returns the bytes that may wait in Kafka for one target.
func MaxBacklog(spec api.PipelineSpec) int64 {
	if bytes, err := humanize.ParseBytes(spec.MaxBacklog); err == nil {
		return int64(min(bytes, math.MaxInt64))
	}
	return defaultMaxBacklog
}
