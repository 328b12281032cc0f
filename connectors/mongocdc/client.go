package mongocdc

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/readconcern"
	"go.mongodb.org/mongo-driver/v2/mongo/readpref"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/topology"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/mongoclient"
)

type clientSettings struct {
	uri   string
	login mongoclient.Login
	tls   bool // also if the connection string does not ask for it
	// dial is the timeout of one attempt to connect. 0 means that of selection.
	selection, dial time.Duration
}

// connect makes a client, which has looked at no server yet. Its threads end with Disconnect.
func (s *clientSettings) connect() (*mongo.Client, error) {
	o := mongoclient.Options(s.uri, s.login, s.selection).SetConnectTimeout(cmp.Or(s.dial, s.selection))
	// Changes are read where they are decided, and none that a failover could take back.
	o.SetReadPreference(readpref.Primary()).SetReadConcern(readconcern.Majority())
	if s.tls && o.TLSConfig == nil {
		o.SetTLSConfig(&tls.Config{MinVersion: tls.VersionTLS12})
	}
	if err := o.Validate(); err != nil {
		return nil, configdef.Errorf("%s: %w", configdef.Ref(keyURI), err)
	}
	return mongo.Connect(o)
}

// hello is what is asked of a server.
type hello struct {
	SetName       string         `bson:"setName"`
	Msg           string         `bson:"msg"`
	OperationTime bson.Timestamp `bson:"operationTime"`
	// ElectionID is set on a primary, and Topology from MongoDB 4.4 on.
	ElectionID bson.RawValue `bson:"electionId"`
	Topology   struct {
		ProcessID bson.RawValue `bson:"processId"`
	} `bson:"topologyVersion"`
	LastWrite struct {
		OpTime struct {
			TS bson.Timestamp `bson:"ts"`
		} `bson:"opTime"`
	} `bson:"lastWrite"`
}

func (h *hello) mongos() bool { return h.Msg == "isdbgrid" }

// now is the server's time of its last operation.
func (h *hello) now() place {
	if h.OperationTime.IsZero() {
		return placeOf(h.LastWrite.OpTime.TS)
	}
	return placeOf(h.OperationTime)
}

// ask says hello. isMaster is what all versions know.
func ask(ctx context.Context, c *mongo.Client) (*hello, error) {
	var h hello
	if err := c.Database("admin").RunCommand(ctx, bson.D{{Key: "isMaster", Value: 1}}).Decode(&h); err != nil {
		return nil, explain(err)
	}
	return &h, nil
}

// place is a time of the oplog: seconds and a number, in one.
type place uint64

func placeOf(t bson.Timestamp) place { return place(t.T)<<32 | place(t.I) }

func (p place) timestamp() bson.Timestamp {
	return bson.Timestamp{T: uint32(p >> 32), I: uint32(p)}
}

func (p place) String() string { return fmt.Sprintf("%d:%d", uint32(p>>32), uint32(p)) }

// The codes of MongoDB's errors that mean something here.
const (
	codeUnauthorized  = 13
	codeCappedLost    = 136
	codeKeyNotFound   = 211
	codeInvalidToken  = 260
	codeTokenGone     = 280
	codeHistoryLost   = 286
	codeTooLarge      = 10334
	codeUnknownStage  = 40324
	codeNotReplicaSet = 40573
)

// lostError: the server no longer has the log from the place on where it is to be read.
type lostError struct {
	err error
	// restored means that the server lacks changes that the connector has delivered.
	restored bool
}

func (e *lostError) Error() string { return e.describe().Text + cdc.LeftoversByHand.Connector }

func (e *lostError) PipelineText() string { return e.describe().Text + cdc.LeftoversByHand.Pipeline }

func (e *lostError) Mentions() configdef.Mentions { return e.describe().Mentions }

func (e *lostError) describe() configdef.Phrase {
	mode := configdef.Ref("snapshot.mode")
	if e.restored {
		return configdef.Phrasef("the server lacks changes that Millrace has delivered, as after a restore from a "+
			"backup: %v. Set %s=when_needed to read all documents again", e.err, mode)
	}
	return configdef.Phrasef("the server's oplog no longer reaches back to the stored offset: %v. Set "+
		"%s=when_needed to read all documents again. To prevent this, make the oplog larger "+
		"(replSetResizeOplog) or keep it longer (minRetentionHours)", e.err, mode)
}

func (e *lostError) Unwrap() error {
	return connectors.WithCode(e.err, connectors.CodePositionLost, connectors.ActionReset)
}

func hasCode(err error, codes ...int) bool { return mongoclient.HasCode(err, codes...) }

// explain says what an error means, and whether it may pass.
func explain(err error) error {
	var selection topology.ServerSelectionError
	var again driver.RetryablePoolError // a call that waited for a connection when another one was lost
	switch {
	case err == nil, errors.Is(err, context.Canceled):
		return err
	case mongoclient.Refused(err):
		return configdef.Errorf("the server refuses the login: check %s, %s and %s: %w", configdef.Ref(keyUser),
			configdef.Ref(keyPassword), configdef.Ref(keyAuthSource), err)
	case hasCode(err, codeHistoryLost, codeTokenGone, codeInvalidToken, codeCappedLost):
		return &lostError{err: err}
	case hasCode(err, codeUnauthorized):
		return configdef.Errorf("the user lacks a role: grant it readAnyDatabase on admin (with %s, read on %s is "+
			"enough), and for %s also read on local: %w", configdef.Ref("capture.scope"), configdef.Ref("capture.target"),
			configdef.Ref("capture.mode=oplog"), err)
	case hasCode(err, codeTooLarge, codeUnknownStage): // the stage is splitStage
		return configdef.Errorf("a change is larger than the server can send (16 MB including its images): upgrade to "+
			"MongoDB 7, or set %s=change_streams, which leaves out the whole document, until Millrace has read this "+
			"change: %w", configdef.Ref("capture.mode"), err)
	case hasCode(err, codeNotReplicaSet):
		return fmt.Errorf("the server is not a replica set and has no change streams: start it with --replSet and run rs.initiate(): %w", err)
	case errors.As(err, &selection), errors.As(err, &again) && again.Retryable(), mongo.IsNetworkError(err), mongo.IsTimeout(err), errors.Is(err, context.DeadlineExceeded):
		return connectors.Retriable(mongoclient.Unreachable(keyURI, err))
	}
	var labelled mongo.LabeledError
	if errors.As(err, &labelled) && (labelled.HasErrorLabel("ResumableChangeStreamError") || labelled.HasErrorLabel("RetryableWriteError") || labelled.HasErrorLabel("TransientTransactionError")) {
		return connectors.Retriable(err)
	}
	if hasCode(err, mongoclient.TransientCodes...) {
		return connectors.Retriable(err)
	}
	return err
}
