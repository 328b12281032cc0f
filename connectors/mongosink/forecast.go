package mongosink

import (
	"context"
	"slices"

	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/record"
)

// namesPerAnswer keeps the server from cutting an answer after 101 documents.
const namesPerAnswer = 20_000

var _ follow.Forecaster = (*mirror)(nil)

// storedLayout is a result of readLayout.
type storedLayout struct {
	layout *layout
	info   collectionInfo
}

// TableOf implements follow.Forecaster.
func (m *mirror) TableOf(r *record.Record) string {
	c, _ := m.events.Read(r) // takeRow reports the error
	if c == nil {
		return ""
	}
	return m.names.Name(c.Table, r.Topic)
}

// ExpectTables implements follow.Forecaster. It reads the layouts that the task lacks, and finds
// the collections without waiting documents.
func (m *mirror) ExpectTables(ctx context.Context, names []string) error {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool {
		return m.catalog.layouts[name] != nil && (!m.waiting.enabled || m.waiting.queues[name] != nil)
	})
	if len(names) == 0 {
		return nil
	}
	listed := slices.Clone(names)
	for _, name := range names {
		listed = append(listed, sideOf(name))
	}
	specifications, err := m.db.ListCollectionSpecifications(ctx, operation("name", "$in", listed),
		options.ListCollections().SetBatchSize(namesPerAnswer))
	if err != nil {
		return explain(err)
	}
	infos := map[string]collectionInfo{}
	for _, one := range specifications {
		if one.Type == "collection" {
			infos[one.Name] = infoOf(one)
		}
	}
	found, err := m.db.Collection(catalogName).Find(ctx, operation("_id", "$in", names),
		options.Find().SetBatchSize(namesPerAnswer))
	if err != nil {
		return explain(err)
	}
	defer found.Close(ctx)
	m.catalog.ahead = map[string]storedLayout{}
	for found.Next(ctx) {
		l := &layout{}
		if found.Decode(l) != nil || !infos[l.Name].exists {
			continue // readLayout reports it for its table
		}
		m.catalog.ahead[l.Name] = storedLayout{l, infos[l.Name]}
		if m.waiting.enabled && m.waiting.queues[l.Name] == nil && !infos[sideOf(l.Name)].exists {
			m.waiting.queues[l.Name] = m.waiting.newQueue(l.Name, infos[l.Name])
		}
	}
	return explain(found.Err())
}
