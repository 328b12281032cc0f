package mongosink

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/google/uuid"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"
	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/session" //nolint:staticcheck // see serverSession

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/verify/contract"
)

// fence keeps a delayed write from replacing a newer document (I1, I4).
//
// MongoDB runs the writes of a session one at a time, and rejects a retryable write whose number is lower than one
// that the session has had. So all owners of a task use the same session, and each begins its numbers at the time, in
// nanoseconds, when it opens. Epochs would not do: a task can open several times under one epoch, and the server takes
// a repeated number for a repeated write, which it skips.
//
// A server without a replica set has no retryable writes. The driver then sends no numbers, and nothing is fenced.
type fence struct {
	session *mongo.Session
	state   *session.Server //nolint:staticcheck // see serverSession
	// owns means that a claim or a flush has succeeded. A higher number at the server then belongs
	// to a newer owner.
	owns bool
}

// newFence opens one of a connector's sessions. See sessionOf.
func newFence(client *mongo.Client, tc connectors.TaskContext, sessionName string) (*fence, error) {
	s, err := client.StartSession()
	if err != nil {
		return nil, err
	}
	state, err := serverSession(s)
	if err != nil {
		return nil, err
	}
	name := fmt.Appendf(nil, "millrace:%s/%s/%s/%s", tc.ClusterID, tc.Connector, sessionName, tc.Config[keyDatabase])
	id := uuid.NewSHA1(uuid.NameSpaceURL, name)
	state.SessionID = bsoncore.NewDocumentBuilder().AppendBinary("id", session.UUIDSubtype, id[:]).Build()
	state.TxnNumber = time.Now().UnixNano()
	state.MarkDirty() // the driver neither lends the session to other requests, nor ends it at the server
	return &fence{session: s, state: state}, nil
}

// serverSession returns the id and the write number of a session. The driver has no API to choose them, so this reads
// a private field. TestDelayedWrite shows whether a new version of the driver still works with it.
//
//nolint:staticcheck // The driver deprecates these types, and has no replacement.
func serverSession(s *mongo.Session) (*session.Server, error) {
	field := reflect.ValueOf(s).Elem().FieldByName("clientSession")
	if !field.IsValid() || field.Type() != reflect.TypeFor[*session.Client]() {
		return nil, errors.New("cannot fence delayed writes with this version of MongoDB's driver; " +
			"build with the version in Millrace's go.mod")
	}
	return (*session.Client)(field.UnsafePointer()).Server, nil
}

// write runs a bulk write in the task's session.
func (f *fence) write(ctx context.Context, bulk func(context.Context) error) error {
	for {
		err := bulk(mongo.NewSessionContext(ctx, f.session))
		highest, tooOld := refusedNumber(err)
		if !tooOld {
			return err
		}
		if f.owns || highest <= f.state.TxnNumber {
			// Without the server's error, which could be taken for the refusal of a record.
			return connectors.Restart(errors.New("the server rejects the write, because another worker has opened this task"))
		}
		f.state.TxnNumber = highest + int64(time.Second) // the previous owner's clock was ahead of ours
	}
}

// claimSession raises a session's number at the server, which then rejects former owners.
//
// A pipeline's task changes a counter in the catalog, because only a real change replicates the
// number and so survives a failover. A single connector has no catalog, and must not create one. It
// sends a delete that matches nothing.
func (t *task) claimSession(ctx context.Context, f *fence) error {
	catalog := t.client.Database(t.v.String(keyDatabase)).Collection(catalogName)
	counter := operation("_id", "counter", "claims")
	err := f.write(ctx, func(ctx context.Context) (err error) {
		if t.tc.Config[contract.PipelineKey] == "" {
			_, err = catalog.DeleteOne(ctx, counter)
			return err
		}
		_, err = catalog.UpdateOne(ctx, counter, operation("$inc", "count", 1), options.UpdateOne().SetUpsert(true))
		return err
	})
	f.owns = err == nil
	return err
}

// claimOwnSession runs when the task opens. Otherwise a zombie would take a newer owner's number for
// that of a former one at its first write, and overtake it. A single connector still waits for its
// first flush if its database depends on the record, or its user may write only to some collections.
func (t *task) claimOwnSession(ctx context.Context) error {
	if strings.Contains(t.v.String(keyDatabase), "${") {
		return nil
	}
	const codeUnauthorized = 13
	err := t.claimSession(ctx, t.fence)
	refusal, isRefused := errors.AsType[mongo.ServerError](err)
	if err == nil || isRefused && refusal.HasErrorCode(codeUnauthorized) && t.tc.Config[contract.PipelineKey] == "" {
		return nil
	}
	return fmt.Errorf("cannot take over from the task's former owner: %w", explain(err))
}

var longNumber = regexp.MustCompile(`\b\d{18,19}\b`)

// refusedNumber reports whether the server has rejected a write's number, and the highest number that it names.
func refusedNumber(err error) (highest int64, tooOld bool) {
	var refusal mongo.ServerError
	if !errors.As(err, &refusal) || !refusal.HasErrorCode(codeTransactionTooOld) {
		return 0, false
	}
	for _, digits := range longNumber.FindAllString(refusal.Error(), -1) {
		if n, err := strconv.ParseInt(digits, 10, 64); err == nil {
			highest = max(highest, n)
		}
	}
	return highest, true
}
