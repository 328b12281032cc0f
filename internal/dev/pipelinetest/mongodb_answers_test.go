package pipelinetest

import (
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"

	"github.com/millrace/millrace/internal/dev/testkit"
)

func parseExtendedJSON(t *testing.T, text string) (doc bson.D) {
	t.Helper()
	check(t, bson.UnmarshalExtJSON([]byte(text), false, &doc))
	return doc
}

// runMongoScript runs commands, which semicolons separate.
func runMongoScript(t *testing.T, db *mongo.Database, script string) {
	t.Helper()
	for command := range strings.SplitSeq(script, ";") {
		if err := db.RunCommand(t.Context(), parseExtendedJSON(t, command)).Err(); err != nil {
			t.Fatalf("%s: %v", command, err)
		}
	}
}

// dumpMongo returns the options, indexes and typed documents of all collections and views.
func dumpMongo(t *testing.T, db *mongo.Database) (lines []string) {
	t.Helper()
	specs, err := db.ListCollectionSpecifications(t.Context(), bson.D{})
	check(t, err)
	for _, spec := range specs {
		if spec.Name == "millrace_tables" || spec.Name == "system.views" {
			continue
		}
		addFields := func(label string, doc bson.Raw) {
			fields, err := doc.Elements()
			check(t, err)
			for _, f := range fields {
				if value := f.Value().String(); value != `"strict"` && value != `"error"` { // collMod writes the defaults
					lines = append(lines, fmt.Sprintln(spec.Name, label, f.Key(), value))
				}
			}
		}
		addFields("option", spec.Options)
		cursor, err := db.Collection(spec.Name).Find(t.Context(), bson.D{})
		for check(t, err); cursor.Next(t.Context()); {
			lines = append(lines, fmt.Sprintln(spec.Name, cursor.Current))
		}
		if spec.Type != "view" {
			cursor, err = db.Collection(spec.Name).Indexes().List(t.Context())
			for check(t, err); cursor.Next(t.Context()); {
				addFields(cursor.Current.Lookup("name").String(), cursor.Current)
			}
		}
	}
	slices.Sort(lines)
	return lines
}

const mongoApplication = `
{"create":"users","collation":{"locale":"de","strength":2},"changeStreamPreAndPostImages":{"enabled":true}};
{"insert":"users","documents":[{"_id":1,"mail":"a","n":{"$numberLong":"1"}},{"_id":2,"mail":"b"}]};
{"createIndexes":"users","indexes":[{"name":"mail","key":{"mail":1},"unique":true},
	{"name":"part","key":{"n":-1,"a":1.0},"partialFilterExpression":{"n":{"$type":"long"}}},
	{"name":"sparse","key":{"s":1},"sparse":true,"hidden":true},{"name":"geo","key":{"place":"2dsphere"}},
	{"name":"text","key":{"bio":"text"},"weights":{"bio":3},"collation":{"locale":"simple"}},
	{"name":"wild","key":{"$**":1},"wildcardProjection":{"x":1}},{"name":"ttl","key":{"at":1},"expireAfterSeconds":60}]};
{"create":"strict","validator":{"$jsonSchema":{"additionalProperties":false,
	"properties":{"_id":{},"n":{"bsonType":"long"}}}}};
{"insert":"strict","documents":[
	{"_id":{"$uuid":"00000000-0000-4000-8000-000000000001"},"n":{"$numberLong":"5"}},
	{"_id":{"$uuid":"00000000-0000-4000-8000-000000000002"},"n":{"$numberLong":"6"}}]};
{"create":"log","capped":true,"size":4096,"max":3};
{"insert":"log","documents":[{"_id":9},{"_id":8},{"_id":7}]};
{"create":"clustered","clusteredIndex":{"key":{"_id":1},"unique":true},"expireAfterSeconds":1000};
{"create":"recent","viewOn":"log","pipeline":[{"$match":{"_id":{"$lt":9}}}]};
{"create":"both","viewOn":"recent","pipeline":[{"$unionWith":"strict"}]}`

const mongoMigration = `
{"update":"users","updates":[{"q":{"_id":1},"u":{"$set":{"mail":"x"}}},{"q":{"_id":2},"u":{"$set":{"mail":"A"}}},
	{"q":{"_id":1},"u":{"$set":{"mail":"B"}}}]};
{"dropIndexes":"users","index":"geo"};
{"insert":"users","documents":[{"_id":3,"mail":"c","place":"nowhere"}]};
{"collMod":"users","validator":{"mail":{"$type":"string"}},"index":{"name":"ttl","expireAfterSeconds":600}};
{"insert":"log","documents":[{"_id":6}]};
{"delete":"strict","deletes":[{"q":{"n":5},"limit":1}]};
{"drop":"both"};
{"collMod":"recent","viewOn":"log","pipeline":[]};
{"create":"later","collation":{"locale":"fr"}};
{"insert":"later","documents":[{"_id":"é"}]};
{"createIndexes":"later","indexes":[{"name":"u","key":{"u":1},"unique":true}]}`

func TestMongoDBForApplication(t *testing.T) {
	testkit.Integration(t, "database servers")
	key := filepath.Join(t.TempDir(), "key")
	check(t, os.WriteFile(key, []byte("0123456789"), 0o600))
	server := testkit.MongoInstance(t, "keyFile="+key)
	runMongoScript(t, server.Client(t).Database("admin"), `{"createUser":"root","pwd":"root","roles":["root"]}`)
	root := testkit.Mongo{URL: strings.Replace(server.URL, "//", "//root:root@", 1)}.Client(t)
	login := func(db, roles string) string {
		runMongoScript(t, root.Database(db), `{"createUser":"u","pwd":"secret","roles":[`+roles+`]}`)
		return "mongodb://u:secret@" + server.Host(t) + "/" + db
	}
	n, source := startNode(t), root.Database("shop")
	requireSame := func(step string) {
		t.Helper()
		output(t, n.pipeline("wait", "shop", "--timeout", waitLimit.String()))
		for _, name := range []string{"full", "least"} {
			if diff := cmp.Diff(dumpMongo(t, source), dumpMongo(t, root.Database(name))); diff != "" {
				t.Errorf("%s after %s: %s", name, step, diff)
			}
		}
	}
	runMongoScript(t, source, mongoApplication)
	create := []string{
		"create", "shop", "--from", login("shop", `"read"`),
		"--to", login("full", `"readWrite","dbAdmin"`), "--to", login("least", `"readWrite"`),
	}
	n.prints("option max, view recent, view both", append([]string{"plan"}, create[1:]...)...)
	output(t, n.pipeline(append(create, "--for", "application")...))
	requireSame("the load")

	n.Kill()
	runMongoScript(t, source, mongoMigration)
	n.start()
	requireSame("a migration")
	output(t, n.pipeline("reload", "shop"))
	requireSame("a reload")

	runMongoScript(t, source, `{"insert":"strict","documents":[{"_id":1,"old":1}],"bypassDocumentValidation":true}`)
	output(t, n.pipeline("wait", "shop", "--timeout", waitLimit.String()))
	output(t, n.pipeline("verify", "shop"))
	n.prints("dbAdmin", "status", "shop")
	runMongoScript(t, root.Database("least"), `{"grantRolesToUser":"u","roles":["dbAdmin"]}`)
	requireSame("the grant")
}

func TestMongoDBInSearch(t *testing.T) {
	testkit.Integration(t, "database servers")
	server, search := testkit.MongoDB(t), testkit.Search(t, "opensearch")
	t.Parallel()
	n, db, prefix := startNode(t), server.Database(t), search.Prefix(t)
	const oid, uuid = "65f00000000000000000000", "00000000-0000-4000-8000-00000000000"
	for i, ms := range []int64{641520000000, -147398400001, 300000000000000, -70000000000000} {
		values := fmt.Sprintf(`"at":{"$date":{"$numberLong":"%d"}},"price":{"$numberDecimal":%q},"long":%d,`+
			`"ref":{"$oid":"%s%d"},"uuid":{"$uuid":"%s%[5]d"}`,
			ms, []string{"100", "9.50", "NaN", "-Infinity"}[i], 1<<60+i, oid, i, uuid)
		runMongoScript(t, db, `{"insert":"c","documents":[{`+values+`,"items":[{`+values+`}]}]}`)
	}
	output(t, n.pipeline("create", "shop", "--from", mongoURL(t, server, db),
		"--to", "opensearch+"+search.URL+"/"+prefix, "--for", "analytics"))
	output(t, n.pipeline("wait", "shop", "--timeout", waitLimit.String()))
	output(t, n.pipeline("verify", "shop")) // it also refreshes the index
	for query, filter := range map[string]string{
		"at:>1980-01-01":           `at":{"$gt":{"$date":"1980-01-01T00:00:00Z"}}`,
		"at:<1970-01-01":           `at":{"$lt":{"$date":"1970-01-01T00:00:00Z"}}`,
		"price:<10":                `price":{"$lt":10}`,
		"price:9.5":                `price":9.5`,
		"long:1152921504606846977": `long":1152921504606846977`,
		"ref:" + oid + "1":         `ref":{"$oid":"` + oid + `1"}`,
		"uuid:" + uuid + "1":       `uuid":{"$uuid":"` + uuid + `1"}`,
	} {
		for _, path := range []string{"", "items."} {
			want, err := db.Collection("c").CountDocuments(t.Context(), parseExtendedJSON(t, `{"`+path+filter+`}`))
			check(t, err)
			var got struct{ Count int64 }
			search.Call(t, http.MethodGet, "/"+prefix+"c/_count?q="+url.QueryEscape("doc."+path+query), "", &got)
			if got.Count != want || want == 0 {
				t.Errorf("%s%s finds %d documents, and MongoDB %d", path, query, got.Count, want)
			}
		}
	}
}
