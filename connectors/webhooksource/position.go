package webhooksource

import (
	"encoding/json"
	"fmt"

	"github.com/millrace/millrace/connectors"
)

// position is the stored offset: how many requests were written, and the marks of the last idempotency keys, oldest first.
type position struct {
	Seq   int64    `json:"seq"`
	Marks []string `json:"keys,omitempty"`
}

func (p *position) encode() map[string]any {
	marks := make([]any, len(p.Marks))
	for i, m := range p.Marks {
		marks[i] = m
	}
	return map[string]any{"seq": float64(p.Seq), "keys": marks}
}

func decodePosition(stored map[string]any) (position, error) {
	var p position
	b, err := json.Marshal(stored)
	if err == nil {
		err = json.Unmarshal(b, &p)
	}
	if err == nil && p.Seq < 0 {
		err = fmt.Errorf("the field \"seq\" of the offset has the invalid value %d", p.Seq)
	}
	if err != nil {
		return p, fmt.Errorf("the stored offset does not have this source's form: %w", err)
	}
	return p, nil
}

func partition(connector string) map[string]any { return map[string]any{"webhook": connector} }

// checkOffset implements connectors.Plugin's CheckOffset.
func checkOffset(config map[string]string, o connectors.Offset) error {
	if name, ok := o.Partition["webhook"].(string); !ok || name != config["name"] || len(o.Partition) != 1 {
		return fmt.Errorf(`the partition must be {"webhook":%q}, with the connector's name`, config["name"])
	}
	if o.Position == nil {
		return nil
	}
	_, err := decodePosition(o.Position)
	return err
}
