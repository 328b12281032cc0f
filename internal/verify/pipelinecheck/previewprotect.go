package pipelinecheck

import (
	"bytes"
	"context"
	"encoding/json"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/function/contracts"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// refuseExposingPreview refuses a preview while a table waits for its shape. Its protected values may then
// be in a column that protect does not name. A draft with other entries is the user's correction.
func (s *Service) refuseExposingPreview(ctx context.Context, draft *stored.Pipeline) error {
	name := draft.Spec.Name
	stored, err := s.cluster.Draft(ctx, name, nil)
	if err != nil || len(draft.Spec.Protect) == 0 || !slices.Equal(draft.Spec.Protect, stored.Spec.Protect) {
		return nil //nolint:nilerr // a new pipeline holds no table
	}
	status, err := s.cluster.Status(name)
	if err != nil {
		return err
	}
	for _, problem := range status.Problems {
		if contracts.IsAboutTable(connectors.Code(problem.Code)) {
			return fault.New(fault.Conflict, "A step suspends table %s, so a preview could show protected values under a "+
				"new name. End that wait first, or preview a file with the corrected protect", problem.Table)
		}
	}
	return nil
}

// hideProtected replaces the protected values of a preview's source rows, in all its stages (I11).
func hideProtected(t *api.PreviewedTable, watches []contracts.Watch) {
	if len(watches) == 0 || len(t.Stages) == 0 {
		return
	}
	var recent contracts.Recent
	values := make([][][]byte, len(watches))
	for _, row := range t.Stages[0].Rows {
		for i := range watches {
			values[i] = watches[i].ValuesOf(values[i], fieldsOf(row.Row).Get(watches[i].Column))
			recent.Add(values[i])
		}
	}
	isProtected := func(f *change.Field) bool {
		for i := range watches {
			if slices.ContainsFunc(values[i], func(value []byte) bool { return watches[i].IsIn(f, value) }) {
				return true
			}
		}
		return false
	}
	for _, stage := range t.Stages {
		for i := range stage.Rows {
			row := &stage.Rows[i]
			row.Row, row.Reason = replaceFields(row.Row, isProtected), recent.Hide(row.Reason)
		}
	}
	for i := range t.Messages {
		m := &t.Messages[i]
		for _, part := range []*[]byte{&m.Key, &m.Value} {
			if *part != nil {
				*part = []byte(recent.Hide(string(*part)))
			}
		}
	}
}

func replaceFields(object json.RawMessage, isProtected func(*change.Field) bool) json.RawMessage {
	row := fieldsOf(object)
	if !slices.ContainsFunc(row, isProtected) {
		return object
	}
	for _, f := range row {
		if isProtected(f) {
			f.Type, f.Value = change.Text, []byte(contracts.Placeholder)
		}
	}
	return row.AppendJSON(nil)
}

// fieldsOf returns the members of a JSON object in their order.
func fieldsOf(object json.RawMessage) (row change.Row) {
	decoder := json.NewDecoder(bytes.NewReader(object))
	if _, err := decoder.Token(); err != nil {
		return nil
	}
	for decoder.More() {
		var value json.RawMessage
		token, err := decoder.Token()
		if err != nil || decoder.Decode(&value) != nil {
			break
		}
		name, _ := token.(string)
		f := &change.Field{Name: name, Type: change.JSON, Value: value}
		var text string
		if string(value) == "null" {
			f.Type = change.Null
		} else if json.Unmarshal(value, &text) == nil {
			f.Type, f.Value = change.Text, []byte(text)
		}
		row = append(row, f)
	}
	return row
}
