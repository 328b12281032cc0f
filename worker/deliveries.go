package worker

import (
	"encoding/json"

	"github.com/millrace/millrace/internal/api"
)

// Deliveries returns the recent deliveries of a connector's tasks on this worker, as a JSON list of
// api.Delivery.
func (w *Worker) Deliveries(connector string) (string, error) {
	var list []api.Delivery
	_, tasks := w.status.units()
	for _, t := range tasks {
		if t.key.connector == connector {
			list = append(list, t.progress.Deliveries.List()...)
		}
	}
	text, err := json.Marshal(list)
	return string(text), err
}
