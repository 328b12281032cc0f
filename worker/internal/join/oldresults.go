package join

import (
	"bytes"
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// For readers of changes, results have old values, and the transaction that has caused them. Copies
// need neither, so their results can merge several transactions.

func (g *engine) tellsChanges() bool { return g.deps.Config[connectors.OldRowsKey] != "" }

func (g *engine) keepsOld() bool {
	return g.origin == tableevent.OriginLog && g.tellsChanges() && !g.lacksOld
}

func sameValues(a, b []kafka.Header) bool {
	return slices.EqualFunc(a, b, func(x, y kafka.Header) bool { return bytes.Equal(x.Value, y.Value) })
}

// setTransaction writes the marked results if a message belongs to another transaction.
func (g *engine) setTransaction(ctx context.Context, m *kafka.Fetched) error {
	if !g.tellsChanges() || m.Value == nil && !tableevent.Is(m) {
		return nil
	}
	var headers []kafka.Header
	for _, key := range [...]string{tableevent.TransactionHeader, tableevent.ContextHeader} {
		if value, ok := tableevent.Value(m.Headers, key); ok {
			headers = append(headers, kafka.Header{Key: key, Value: bytes.Clone(value)})
		}
	}
	if sameValues(headers, g.transaction) {
		return nil
	}
	err := g.write(ctx)
	g.transaction = headers
	return err
}

func (j *joiner) isUnmarked(key string) bool {
	_, marked := j.edits[key]
	return !marked
}

// noteOld remembers a root's result before its first mark. A result that fails stays unknown.
func (j *joiner) noteOld(key string, root change.Row, find func(*part, change.Row) (match, error)) {
	if root == nil || j.shapeResults() != nil {
		return
	}
	if result, err := j.extend(root, find); err == nil {
		j.oldResults[key] = result
	}
}

// oldMatches returns a part's columns for some values, before an edit of the part. It skips the
// values whose roots are marked already.
//
// The first load of a required part also needs the values without a match. Their roots get their
// first result, which is an insert.
func (j *joiner) oldMatches(p *part, values []string) map[string]match {
	addsResults := p.Required && j.origin == tableevent.OriginLoad
	if !j.keepsOld() && !addsResults {
		return nil
	}
	matches := map[string]match{}
	for _, value := range values {
		for keys := range p.roots.chunks(value) {
			if !slices.ContainsFunc(keys, j.isUnmarked) {
				continue
			}
			if rows, err := p.matches(value); err == nil && (j.keepsOld() || len(rows) == 0) {
				matches[value] = match{p.fields(rows), len(rows) > 0}
			}
			break
		}
	}
	return matches
}

// noteOldWith is noteOld for a stored root, after one of its parts has changed.
func (j *joiner) noteOldWith(key string, edited *part, old match) {
	root, _ := j.root.row(key) // writeResult reports the error
	j.noteOld(key, root, func(p *part, root change.Row) (match, error) {
		if p == edited {
			return old, nil
		}
		return p.match(root)
	})
}
