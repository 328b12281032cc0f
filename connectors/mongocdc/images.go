package mongocdc

import (
	"context"
	"fmt"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connectors/record"
)

// unknownOldValues returns the headers of a stream's delete without an image. Its doc is NULL, which
// readers would otherwise take for the old value.
func unknownOldValues() []record.Header {
	return []record.Header{{Key: "millrace.changed", Value: []byte("*")}}
}

// storesImages reports whether the server keeps a collection's documents before and after each
// change. It returns true for a collection that is gone.
func storesImages(ctx context.Context, c *mongo.Client, id collection) (bool, error) {
	specs, err := c.Database(id.db).ListCollectionSpecifications(ctx, bson.D{{Key: "name", Value: id.name}})
	if err != nil {
		return false, explain(err)
	}
	for _, sp := range specs {
		on, _ := sp.Options.Lookup("changeStreamPreAndPostImages", "enabled").BooleanOK()
		return on, nil
	}
	return true, nil
}

// enableImages returns the shell's command that makes the server store the images of a collection.
func enableImages(id collection) string {
	return fmt.Sprintf("db.getSiblingDB(%q).runCommand({collMod: %q, changeStreamPreAndPostImages: {enabled: true}})",
		id.db, id.name)
}

// oldRowsFix returns connectors.SurveyedTable.OldRowsFix, or "" if changes have the old document.
func (s *settings) oldRowsFix(ctx context.Context, c *mongo.Client, id collection) (string, error) {
	if s.before == beforeOff {
		return "run " + enableImages(id) + ", and set " + keyBefore + "=" + fullAvailable + " in the source's config", nil
	}
	if stored, err := storesImages(ctx, c, id); err != nil || stored {
		return "", err
	}
	return "run " + enableImages(id), nil
}
