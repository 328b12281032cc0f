package mongosink

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"time"

	"github.com/google/uuid"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/x/bsonx/bsoncore"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/session" //nolint:staticcheck // see serverSession

	"github.com/millrace/millrace/connectors"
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
	// owns: a flush has succeeded, so a higher number at the server is that of a newer owner.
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
