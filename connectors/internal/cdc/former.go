package cdc

import (
	"encoding/json"

	"github.com/millrace/millrace/connectors/record"
)

// formerHeader equals tableevent.FormerHeader.
const formerHeader = "millrace.former"

// Former tells the worker a table's names before a change. tableevent.Former explains the fields.
type Former struct {
	Schema    string              `json:"schema"`
	Name      string              `json:"name"`
	Topic     string              `json:"topic"`
	Columns   map[string][]string `json:"columns,omitempty"`
	Uncertain bool                `json:"uncertain,omitempty"`
}

// Headers returns the headers for the record of the first table event after the change.
func (f Former) Headers() []record.Header {
	value, _ := json.Marshal(f) // text always encodes
	return []record.Header{{Key: formerHeader, Value: value}}
}
