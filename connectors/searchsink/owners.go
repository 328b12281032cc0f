package searchsink

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

var (
	_ contract.TableReleaser  = (*task)(nil)
	_ follow.ListingLedger    = (*indexEditor)(nil)
	_ follow.ForgettingLedger = (*indexEditor)(nil)
)

// ownerDocument is the record of an index's owner, in the index of versions. Its text fields have
// prefixes or are encoded, so that the server never takes one for a date.
type ownerDocument struct {
	// Pipeline is the result of ownerTerm, and Record an ownedIndex as JSON.
	Pipeline string `json:"owner_pipeline"`
	Record   string `json:"owner_record"`
}

type ownedIndex struct {
	Index string `json:"index"`
	guard.Owner
}

type ownerHit struct {
	Source ownerDocument `json:"_source"`
}

// ownerTerm turns a name into one word.
func ownerTerm(name string) string {
	sum := sha256.Sum256([]byte(name))
	return fmt.Sprintf("owner%x", sum[:16])
}

// ownerLedger stores which pipeline owns each index.
type ownerLedger struct {
	server *server
	// index is the index of versions.
	index string
}

func (l ownerLedger) ownerPath(index string) string {
	return pathOf(l.index) + "/_doc/" + ownerTerm(index)
}

func unlessNotFound(err error) error {
	if se, ok := errors.AsType[*statusError](err); ok && se.status == http.StatusNotFound {
		return nil
	}
	return err
}

func decodeOwners(hits []ownerHit) (map[string]guard.Owner, error) {
	owners := map[string]guard.Owner{}
	for _, hit := range hits {
		if hit.Source.Record == "" {
			continue
		}
		var one ownedIndex
		if err := json.Unmarshal([]byte(hit.Source.Record), &one); err != nil {
			return nil, fmt.Errorf("the record of an index's owner is damaged: %w", err)
		}
		owners[one.Index] = one.Owner
	}
	return owners, nil
}

// ReadOwners implements follow.Ledger.
func (l ownerLedger) ReadOwners(ctx context.Context, names []string) (map[string]guard.Owner, error) {
	hits := make([]ownerHit, len(names))
	if len(names) == 1 { // its error then names no other table
		err := unlessNotFound(l.server.request(ctx, http.MethodGet, l.ownerPath(names[0]), nil, &hits[0]))
		if err != nil {
			return nil, err
		}
		return decodeOwners(hits)
	}
	places := make([]place, len(names))
	for i, name := range names {
		places[i] = place{l.index, ownerTerm(name)}
	}
	docs, err := l.server.get(ctx, places, true)
	if err != nil {
		return nil, err
	}
	for i, d := range docs {
		hits[i].Source.Record = textOf(d.Source["owner_record"])
	}
	return decodeOwners(hits)
}

// ListOwners implements follow.ListingLedger.
func (l ownerLedger) ListOwners(ctx context.Context, pipeline string) (map[string]guard.Owner, error) {
	const hitsMax = 10_000 // the server's limit for a search
	var got struct{ Hits struct{ Hits []ownerHit } }
	query := object{"size": hitsMax, "query": object{"term": object{"owner_pipeline": ownerTerm(pipeline)}}}
	err := l.server.request(ctx, http.MethodPost, pathOf(l.index)+"/_search", query, &got)
	if unlessNotFound(err) != nil {
		return nil, err
	}
	return decodeOwners(got.Hits.Hits)
}

// WriteOwners implements follow.Ledger.
func (l ownerLedger) WriteOwners(ctx context.Context, owners map[string]guard.Owner) error {
	for name, o := range owners {
		text, _ := json.Marshal(ownedIndex{name, o}) // it has only text and booleans
		document := object{"owner_pipeline": ownerTerm(o.Pipeline), "owner_record": string(text)}
		if err := l.server.request(ctx, http.MethodPut, l.ownerPath(name)+"?refresh=true", document, nil); err != nil {
			return err
		}
	}
	return nil
}

// DeleteOwner implements follow.ForgettingLedger.
func (l ownerLedger) DeleteOwner(ctx context.Context, name string) error {
	return unlessNotFound(l.server.request(ctx, http.MethodDelete, l.ownerPath(name), nil, nil))
}

// HasTable implements follow.Ledger.
func (l ownerLedger) HasTable(ctx context.Context, name string) (bool, error) {
	x, err := l.server.readIndex(ctx, name)
	return err == nil && len(x.concrete) > 0, err
}

// ReleaseTables implements contract.TableReleaser.
func (*task) ReleaseTables(ctx context.Context, config map[string]string) error {
	t := &task{}
	defer t.Close()
	if err := t.Open(ctx, connectors.TaskContext{Config: config, Logger: slog.New(slog.DiscardHandler)}); err != nil {
		return err
	}
	return follow.ReleaseTables(ctx, t.editor, config)
}
