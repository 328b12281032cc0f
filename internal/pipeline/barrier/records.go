package barrier

import (
	"slices"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/pipeline/control"
	"github.com/millrace/millrace/internal/pipeline/status"
)

// awaitsDelivery reports whether a complete delivery may be on its way before a token. It can end the
// question that an earlier one has raised.
func awaitsDelivery(o status.Observation, token int64) bool {
	return slices.ContainsFunc(o.Streams(), func(s control.Stream) bool {
		return o.Member(s.Connectors.Source).Config[config.TableComplete] != "" && s.Marker.Passed < token
	})
}
