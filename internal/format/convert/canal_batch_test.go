package convert

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/kafka"
)

// Rows of a snapshot share messages, which end at the limits and at a change from the log.
func TestSnapshotBatches(t *testing.T) {
	config := Config{Key: JSON, Value: CanalJSON, ValueOptions: map[string]string{optRows: "batch"}}
	enc, encErr := NewEncoder(config)
	dec, decErr := NewDecoder(config)
	if encErr != nil || decErr != nil {
		t.Fatal(encErr, decErr)
	}
	table := &record.Table{Database: "d", Name: "t", Columns: []record.Column{
		{Name: "v", Type: "text", Family: record.FamilyText},
	}}
	var records, decoded []record.Record
	for i := range 100 {
		text := fmt.Append(nil, i)
		if i == 70 {
			text = slices.Repeat(text, batchBytesMax)
		}
		records = append(records, record.Record{Value: &record.ChangeEvent{
			Table: table, Op: record.OpCreate, After: record.Row{record.Text(text)}, Source: record.Source{Snapshot: i != 80},
		}})
	}
	var sizes []int
	for rest := records; len(rest) > 0; {
		n := enc.Together(rest)
		value, err := enc.Values(nil, rest[:n])
		if err == nil {
			decoded, err = dec.Decode(decoded, kafka.Fetched{Value: value})
		}
		if err != nil {
			t.Fatal(err)
		}
		sizes, rest = append(sizes, n), rest[n:]
	}
	if want := []int{64, 6, 1, 9, 1, 19}; !slices.Equal(sizes, want) {
		t.Errorf("the messages have %v rows, want %v", sizes, want)
	}
	if !slices.EqualFunc(records, decoded, func(a, b record.Record) bool {
		return a.Value.(*record.ChangeEvent).After[0].Equal(b.Value.(*record.ChangeEvent).After[0])
	}) {
		t.Error("the decoded rows differ")
	}
}
