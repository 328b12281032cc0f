package pipelinecheck

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/verify/contract"
	"github.com/millrace/millrace/internal/verify/pairing"
)

func TestOutdatedIndexesWaitForTheClaim(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Cluster{})
		p := &pair{Pair: &pairing.Pair{
			From: &pairing.End{DB: &contract.Database{}}, To: &pairing.End{Task: struct{ contract.SchemaMover }{}},
		}}
		p.Table.Definition = &connectors.TableDefinition{}
		claims := func(mustWait bool) bool { return s.claimForIndexes(t.Context(), "p", []*pair{p}, mustWait) != nil }
		time.AfterFunc(time.Hour, s.claimTargets("p"))
		if claims(true) {
			t.Fatal("a table without indexes has waited")
		}
		p.Table.Definition.Indexes = []connectors.Index{{}}
		if claims(false) {
			t.Fatal("a small table has waited")
		}
		if !claims(true) {
			t.Error("a large table has given up")
		}
	})
}
