package mongocdc

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/record"
)

// A new replica set accepts the resume token of another one. If the connector has never read a
// change, only the collections show the replacement: they vanish or get another UUID, and the log has
// no drop. So the source of a pipeline remembers them.

// identity is the last known state of a captured collection.
type identity struct {
	// UUID is empty without the privilege listCollections.
	UUID string `json:"uuid,omitempty"`
	// Missing means that the collection has vanished without a drop. Its copies stay.
	Missing bool `json:"missing,omitempty"`
}

var identitiesNote = map[string]any{"note": "mongodb.identities"}

// identify returns the identities of existing collections by name.
func identify(ctx context.Context, client *mongo.Client, list []collection) (map[string]identity, error) {
	present, databases := map[string]identity{}, map[string]bool{}
	for _, c := range list {
		present[c.String()], databases[c.db] = identity{}, true
	}
	for db := range databases {
		specs, err := client.Database(db).ListCollectionSpecifications(ctx, bson.D{{Key: "type", Value: "collection"}})
		if err != nil && !hasCode(err, codeUnauthorized) {
			return nil, fmt.Errorf("cannot list collections of %s: %w", db, explain(err))
		}
		for _, spec := range specs {
			name := collection{db, spec.Name}.String()
			if _, captured := present[name]; captured && spec.UUID != nil {
				present[name] = identity{UUID: hex.EncodeToString(spec.UUID.Data)}
			}
		}
	}
	return present, nil
}

// compareIdentities opens a gap if the collections have changed without the log, and reports whether
// the identities must be stored. known has the collections that were described before present was read.
// The stream has passed that read, and has seen no drop or rename meanwhile.
func (s *stream) compareIdentities(known map[string]bool, present map[string]identity) (changed bool) {
	last, next, isReplaced := s.told.identities, map[string]identity{}, false
	for name, now := range present {
		was := last[name]
		next[name] = identity{UUID: cmp.Or(now.UUID, was.UUID)}
		isReplaced = isReplaced || was.UUID != "" && was.UUID != next[name].UUID
		if was.Missing && s.set.snapshotMode != "no_data" {
			s.request(name)
		}
	}
	for name := range known {
		if _, exists := present[name]; exists || !s.set.filter.collection(split(name)) {
			continue
		}
		// Without an identity, it may have been dropped while the config did not select it.
		if was, seen := last[name]; seen || s.copies.hasLostLog() {
			next[name], isReplaced = identity{Missing: true}, isReplaced || !was.Missing
			delete(s.copies.Stale, name)
		}
	}
	if maps.Equal(last, next) {
		return false
	}
	if isReplaced && !s.copies.hasLostLog() {
		s.log.Warn("collections have vanished or were replaced, and the log has no drop; the pipeline compares the copies")
		s.copies.limitPending()
		s.copies.Gap = rand.Text()
	}
	s.told.identities, s.told.unsaved = next, true
	s.copiesChanged()
	return true
}

// forgetIdentities notes a drop or rename in the log.
func (a *announced) forgetIdentities(c *change) {
	count := len(a.identities)
	delete(a.identities, c.coll.String())
	delete(a.identities, c.to.String())
	a.unsaved = a.unsaved || len(a.identities) < count
}

// missing returns the sorted names of the missing collections that the config still selects.
func (s *stream) missing() (names []string) {
	for name, id := range s.told.identities {
		if id.Missing && s.set.filter.collection(split(name)) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// dropMissing returns the drops that orders confirm.
func (s *stream) dropMissing(orders cdc.ReloadRequests, existing []collection) (records []record.Record) {
	for _, name := range s.missing() {
		if c := split(name); orders.ConfirmsDrop(name) && !slices.Contains(existing, c) {
			s.told.commands++
			records = s.drop(records, c)
			delete(s.told.identities, name)
		}
	}
	return records
}
