package mongocdc

import (
	"context"
	"fmt"
	"time"

	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/connectors"
)

// checkEvery is the interval of the checks. The first change of a collection starts them earlier.
const checkEvery = time.Minute

// check finds the reasons why copies may lack documents. Tasks run it repeatedly, and doctor runs it once.
func (s *settings) check(ctx context.Context, c *mongo.Client) ([]connectors.Finding, error) {
	colls, series, err := s.collections(ctx, c)
	if err != nil {
		return nil, err
	}
	out, err := s.checkContext(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, id := range series {
		out = append(out, connectors.Finding{
			Code:  connectors.CodeTableNotCaptured,
			Table: id.String(),
			Message: id.String() + " is a time series collection. " +
				"MongoDB reports no changes of it, so the connector leaves it out",
			Fix: "add it to collection.exclude.list, or write its data to an ordinary collection",
		})
	}
	if len(colls) == 0 && !s.stream { // a pipeline can start before its application
		out = append(out, connectors.Finding{
			Code:    connectors.CodeNoTables,
			Message: "The config captures no collection: no collection matches it, or the user may not read them",
			Fix:     "check database.include.list, collection.include.list and the user's roles",
		})
	}
	for _, id := range colls {
		switch collide, err := idsMayCollide(ctx, c.Database(id.db).Collection(id.name)); {
		case err != nil:
			return nil, fmt.Errorf("cannot read collection %s: %w", id, err)
		case collide:
			out = append(out, connectors.Finding{
				Code:  connectors.CodeKeysCollide,
				Table: id.String(),
				Message: fmt.Sprintf("Collection %s has strings and other types in _id. Two values have the same text, "+
					"or there are too many to check. Such documents share one row in a table, but not in MongoDB", id),
				Fix: "give _id one type in all documents", Action: connectors.ActionReload,
			})
		}
	}
	return out, nil
}

// watch repeats the checks until ctx ends. A failed check never fails the task.
func (s *stream) watch(ctx context.Context) error {
	for {
		began := time.Now()
		switch found, err := s.set.check(ctx, s.client); {
		case err == nil:
			s.setFindings("capture", found...)
		case ctx.Err() == nil && !connectors.IsRetriable(err):
			s.setFindings("capture", connectors.Finding{
				Code:    connectors.CodeCheckFailed,
				Message: "The connector cannot check whether it sees all documents: " + err.Error(),
				Fix:     "remove the cause; the connector keeps trying",
			})
		}
		// With very many collections, the checks use at most a tenth of the time.
		pause(ctx, max(time.Second, min(9*time.Since(began), 10*checkEvery)))
		select {
		case <-s.recheck:
		case <-time.After(checkEvery):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// wake leaves a signal in a channel with room for one. It never blocks.
func wake(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
