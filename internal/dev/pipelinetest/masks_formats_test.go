package pipelinetest

import (
	"encoding/json"
	"fmt"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// The second edit finds documents whose first mask has replaced its input.
func TestStricterMaskCoversMembersOfDocuments(t *testing.T) {
	server := testkit.MongoDB(t)
	t.Parallel()
	r := &replayRun{recipeRun: &recipeRun{node: startNode(t), name: "p"}, got: map[string]func() []string{}}
	d := documents{node: r.node, db: server.Database(t)}
	users := d.db.Collection("users")
	insert := func(name string) {
		d.must(users.InsertOne(t.Context(), bson.M{
			"name": name, "email": "secret-" + name, "contact": bson.M{"phone": "secret-phone", "city": "city-" + name},
		}))
	}
	check(t, d.db.CreateCollection(t.Context(), "users"))
	r.addPlain("hook", "on_error: suspend-table")
	r.text = fmt.Sprintf(`{pipeline: p, sources: [{url: %q}], steps: [], targets: [%s]}`,
		mongoURL(t, server, d.db), r.targets[0])
	r.edit()
	r.wait("p")
	r.pauseConnectors("p.hook.")
	d.must(users.InsertOne(t.Context(), bson.M{"name": "anonymous", "contact": bson.M{}}))
	insert("first")
	d.must(users.UpdateOne(t.Context(), bson.M{"name": "first"}, bson.M{"$set": bson.M{"email": "secret-new"}}))
	r.awaitInKafka("source", "secret-new")
	r.edit("steps: []", `protect: [users.doc/email], steps: [
		{mapping: 'row.change("doc", row.doc.change("email", sha256(row.doc.?email.orValue(""))))'}]`)
	insert("second")
	d.must(users.DeleteOne(t.Context(), bson.M{"name": "first"}))
	insert("third")
	r.awaitInKafka("source", "city-third")
	r.edit(`("")))`, `(""))).change("contact", row.doc.contact.change("phone", "***"))`,
		"doc/email", "doc/email, users.doc/contact/phone")
	r.resume()
	requireMasked(t, "hook", r.got["hook"](), "anonymous", "city-first", "city-second", "***", "DELETE",
		hashed("secret-first"), hashed("secret-new"), hashed("secret-second"))
}

func TestStricterMaskCoversFormatsWithSchemas(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	for _, format := range []string{"avro", "protobuf", "json-schema"} {
		t.Run(format, func(t *testing.T) {
			r := newReplayRun(t, "postgres")
			keys, err := json.Marshal(scenario{format: format}.formatKeys(t))
			check(t, err)
			r.write("CREATE TABLE people (id int PRIMARY KEY, email text NOT NULL, pin text NOT NULL, doc jsonb)",
				"ALTER TABLE people REPLICA IDENTITY FULL", `INSERT INTO people VALUES (1, 'secret1', 'secret', '{}')`)
			r.addPlain("hook", "config: "+string(keys))
			history := r.addHistory("config: " + string(keys))
			r.text = fmt.Sprintf(`{pipeline: p, sources: [{url: %q, config: %s}], tables: [people], steps: [],
				targets: [%s, %s]}`, r.source.url(), keys, r.targets[0], r.targets[1])
			r.edit()
			r.wait("p")
			r.pauseConnectors("p.hook.")
			r.pauseConnectors("p.dw.")
			r.write(`UPDATE people SET email = 'secret2', doc = '{"phone": "secret", "city": "Rome"}'`,
				`UPDATE people SET doc = '{"phone": "secret", "city": "Oslo"}'`, "DELETE FROM people",
				`INSERT INTO people VALUES (2, 'secret3', 'secret', '{"city": "Bern"}')`)
			r.awaitInKafka("source", "Bern")
			history.expect(t, "SELECT count(*) FROM people", "1")
			r.edit("steps: []", `steps: [{mapping: 'row.change("email", sha256(row.email))
				.change("pin", sha256(text(row))).change("doc", row.doc.change("phone", "***"))'}]`)
			r.resume()
			wanted := []string{hashed("secret2"), hashed("secret3"), "Rome", "Oslo"}
			requireMasked(t, "hook", r.got["hook"](), append(wanted, hashed("secret1"))...)
			requireMasked(t, "history", dumpOf(t, history, "(SELECT * FROM people WHERE email != 'secret1')"), wanted...)
		})
	}
}
