package mongosink

import (
	"slices"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/verify/contract"
)

// expectExpired adds a TTL index for the documents with n > 0. Only the first row must expire.
func (s *mirrored) expectExpired(field string, columns []string, rows ...[]string) {
	s.t.Helper()
	s.event(connectors.TableDescribed, "")
	ttl := options.Index().SetExpireAfterSeconds(3600).SetPartialFilterExpression(bson.M{"n": bson.M{"$gt": 0}})
	index := mongo.IndexModel{Keys: bson.M{field: 1}, Options: ttl}
	_, err := s.db.Collection("t").Indexes().CreateOne(s.t.Context(), index)
	noError(s.t, err)
	expiry, err := new(task).ReadExpiry(s.t.Context(), s.config, contract.ExpiringCopy{Table: "t", Known: columns})
	noError(s.t, err)
	values := make([][][]byte, len(rows))
	for i, row := range rows {
		for _, name := range expiry.Columns {
			values[i] = append(values[i], []byte(row[slices.Index(columns, name)]))
		}
	}
	if found, err := expiry.Expired(s.t.Context(), values); err != nil || !slices.Equal(found, []int{0}) {
		s.t.Errorf("the rows %v have expired: %v", found, err)
	}
}

func TestExpiryOfRows(t *testing.T) {
	s := newMirrored(t, "mysql")
	s.define("id* int", "at datetime(3)", "n int")
	s.expectExpired("at", []string{"at", "n"}, []string{"2001-01-01 00:00:00.5", "1"},
		[]string{"2001-01-01 00:00:00", "0"}, []string{"2090-01-01 00:00:00", "1"}, []string{"0000-00-00 00:00:00", "1"})
}

func TestExpiryOfDocuments(t *testing.T) {
	s := newMirrored(t, "")
	s.define("_id* varchar(99)", "doc json")
	s.expectExpired("a.at", []string{"doc"}, []string{`{"n":1,"a":[{"at":{"$date":"2001-01-01T00:00:00Z"}}]}`},
		[]string{`{"n":1,"a":{"at":{"$date":"2090-01-01T00:00:00Z"}}}`}, []string{`{"n":1,"a":{"at":"2001-01-01"}}`})
}
