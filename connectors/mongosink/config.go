package mongosink

import (
	"context"
	"errors"
	"fmt"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/writeconcern"
	"go.mongodb.org/mongo-driver/v2/x/mongo/driver/topology"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/endpoint"
	"github.com/millrace/millrace/connectors/internal/mongoclient"
	"github.com/millrace/millrace/connectors/internal/tables"
)

// The keys. Where MongoDB's own sink for Kafka Connect has a key for it, it is that one.
const (
	keyURI        = "connection.uri"
	keyUser       = "connection.user"
	keyPassword   = "connection.password"
	keyDatabase   = "database"
	keyCollection = "collection"
	keyStrategy   = "writemodel.strategy"
	keyID         = "document.id.strategy"
	keyDeletes    = "delete.on.null.values"
	keyTypes      = "document.types"
	keyBatch      = "max.batch.size"
)

// idAuto is the default of document.id.strategy.
const idAuto = "auto"

// The ways to write, and the classes of MongoDB's sink that mean the same.
const (
	writeReplace = "replace"
	writeUpdate  = "update"
	writeInsert  = "insert"
)

var rowEffects = configdef.RowEffects{
	Change: []string{keyDatabase, keyCollection, keyStrategy, keyID, keyTypes},
	Stay:   []string{keyUser, keyPassword, keyBatch, keyJSONMode},
	Unless: map[string]configdef.Harmless{
		keyURI:     endpoint.SameMongoDB,
		keyDeletes: configdef.From("true"),
	},
}

var strategies = map[string]string{
	writeReplace: writeReplace, writeUpdate: writeUpdate, writeInsert: writeInsert,
	"com.mongodb.kafka.connect.sink.writemodel.strategy.ReplaceOneDefaultStrategy":     writeReplace,
	"com.mongodb.kafka.connect.sink.writemodel.strategy.DefaultWriteModelStrategy":     writeReplace,
	"com.mongodb.kafka.connect.sink.writemodel.strategy.UpdateOneDefaultStrategy":      writeUpdate,
	"com.mongodb.kafka.connect.sink.writemodel.strategy.InsertOneDefaultStrategy":      writeInsert,
	"com.mongodb.kafka.connect.sink.writemodel.strategy.ReplaceOneBusinessKeyStrategy": "",
}

func checkStrategy(name string) error {
	if strategies[name] == "" {
		return errors.New("the value must be replace, update or insert, or MongoDB's class for one of them")
	}
	return nil
}

var spec = configdef.New(
	configdef.Key{
		Name: keyURI, Type: configdef.String, Required: true, Check: mongoclient.CheckURI, Importance: configdef.High,
		Group: "Connection", Width: configdef.WidthLong, Example: "mongodb://db1:27017,db2:27017/?replicaSet=rs0",
		Doc: "MongoDB connection string of the server, replica set or mongos. All its options apply. Put the password in connection.password.",
	},
	configdef.Key{Name: keyUser, Type: configdef.String, Default: "", Importance: configdef.High, Group: "Connection", Doc: "User, if it is not in connection.uri. It needs the role readWrite on the database."},
	configdef.Key{Name: keyPassword, Type: configdef.Password, Default: "", Importance: configdef.High, Group: "Connection", Doc: "Password, if it is not in connection.uri."},
	configdef.Key{Name: keyDatabase, Type: configdef.String, Required: true, Importance: configdef.High, Group: "Documents", Example: "warehouse", Doc: "Database to write to. ${database} is replaced by that of the record."},
	configdef.Key{Name: keyCollection, Type: configdef.String, Default: "${table}", Importance: configdef.High, Group: "Documents", Doc: "Collection to write to. The sink creates it if it is missing. ${table}, ${database} and ${topic} are replaced by those of the record."},
	configdef.Key{
		Name: keyStrategy, Type: configdef.String, Default: writeReplace, Check: checkStrategy, Group: "Documents",
		Doc: "How the sink writes a document with the same _id. replace: replaces the whole document. update: sets the record's fields and keeps all others. insert: keeps an existing document unchanged. Events that have only the changed fields always update. MongoDB's classes ReplaceOneDefaultStrategy, UpdateOneDefaultStrategy and InsertOneDefaultStrategy mean the same.",
	},
	configdef.Key{
		Name: keyID, Type: configdef.String, Default: idAuto, OneOf: []string{idAuto, "key", "document"}, Group: "Documents",
		Doc: "How _id is formed. auto: the row's column _id if it has one, else as with key. key: for a key with one column its value, for several columns a document of them. document: always a document of the key's columns.",
	},
	configdef.Key{Name: keyDeletes, Type: configdef.Boolean, Default: "true", Group: "Documents", Doc: "Whether a delete, or a tombstone of a plain row, deletes the document. Otherwise the document stays."},
	configdef.Key{Name: keyTypes, Type: configdef.String, Default: "bson", OneOf: []string{"bson", "plain"}, Group: "Documents", Doc: "bson: converts values to MongoDB's types by column type: DECIMAL to Decimal128, DATE and DATETIME to Date, JSON to documents, and a char(24) column _id with hexadecimal digits to ObjectId. plain: decimals, times and JSON stay text."},
	configdef.Key{Name: keyBatch, Type: configdef.Int, Default: "1000", HasMin: true, Min: 1, HasMax: true, Max: 100000, Importance: configdef.Low, Group: "Documents", Doc: "Largest number of documents in one bulk write."},
).With(mirrorSpec).Cross(checkMirror).Declare(tables.RowEffects, rowEffects)

func init() {
	connectors.Register(connectors.Plugin{
		Class: "mongodb-sink", Aliases: []string{"com.mongodb.kafka.connect.MongoSinkConnector"}, Kind: connectors.KindSink, Version: "0.1.0", Rows: true,
		Doc: "Loads change events and rows into MongoDB by key, so that repeated records change nothing.", Spec: spec,
		Adapt: adapt, Validate: validate, NewSink: func() connectors.SinkTask { return &task{} },
	})
}

// connect logs in.
func connect(ctx context.Context, v configdef.Values) (*mongo.Client, error) {
	wait := 10 * time.Second
	if end, ok := ctx.Deadline(); ok { // what the driver says of a server that it did not find tells more than that the time is over
		wait = min(wait, time.Until(end)*4/5)
	}
	login := mongoclient.Login{User: v.String(keyUser), Password: v.String(keyPassword)}
	o := mongoclient.Options(v.String(keyURI), login, wait)
	// I2: what Flush reports as written outlives a failover.
	o.SetWriteConcern(writeconcern.Majority())
	if err := o.Validate(); err != nil {
		return nil, configdef.Errorf("%s: %w", configdef.Ref(keyURI), err)
	}
	c, err := mongo.Connect(o)
	if err != nil {
		return nil, configdef.Errorf("%s: %w", configdef.Ref(keyURI), err)
	}
	if err := c.Database("admin").RunCommand(ctx, bson.D{{Key: "ping", Value: 1}}).Err(); err != nil {
		mongoclient.Close(ctx, c)
		return nil, explain(err)
	}
	return c, nil
}

// validate logs in.
func validate(ctx context.Context, config map[string]string) []configdef.Problem {
	v, problems := spec.Parse(config)
	if len(problems) > 0 {
		return problems
	}
	c, err := connect(ctx, v)
	if err == nil {
		mongoclient.Close(ctx, c)
		return nil
	}
	key := keyURI
	if mongoclient.Refused(err) {
		key = keyUser
	}
	return []configdef.Problem{configdef.Problem{Key: key, Value: "[hidden]"}.
		WithMessage("Cannot use the server of %s: %v.", configdef.Ref(keyURI), err)}
}

// explain says what an error means, and whether it may pass.
func explain(err error) error {
	var labelled mongo.LabeledError
	switch {
	case err == nil, errors.Is(err, context.Canceled):
		return err
	case mongoclient.Refused(err):
		return configdef.Errorf("the server refuses the login: check %s and %s: %w", configdef.Ref(keyUser),
			configdef.Ref(keyPassword), err)
	case mongoclient.HasCode(err, 13):
		return fmt.Errorf("the user lacks a privilege: grant it readWrite on the database: %w", err)
	case mongo.IsNetworkError(err), mongo.IsTimeout(err), errors.Is(err, context.DeadlineExceeded),
		errors.As(err, new(topology.ServerSelectionError)):
		return connectors.Retriable(mongoclient.Unreachable(keyURI, err))
	case errors.As(err, &labelled) && (labelled.HasErrorLabel("RetryableWriteError") || labelled.HasErrorLabel("TransientTransactionError")):
		return connectors.Retriable(err)
	case mongoclient.HasCode(err, mongoclient.TransientCodes...):
		return connectors.Retriable(err)
	}
	return err
}
