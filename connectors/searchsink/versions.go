package searchsink

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/millrace/millrace/connectors"
)

// The version of a write is its record's offset on top of a base. So it is the same whenever the record comes again,
// and grows with each change of a key. The base is the time, in µs, at which the sink first saw the partition, less the
// offset that it saw then. A document keeps it for all owners: one for each partition, and for each time that somebody
// altered its offsets. So what is read again on purpose is newer than what is there, and so are the records of a
// partition that was added later and to which keys have moved.

// partition is a topic partition under offsets that were not altered since.
type partition struct {
	tp   connectors.TopicPartition
	void uint64
}

// versionBases knows the base of each partition.
type versionBases struct {
	tc     connectors.TaskContext
	server *server
	// index is the index of versions.
	index string
	known map[connectors.TopicPartition]int64
}

// baseOf returns the base of a record's partition, and notes it if it is new.
func (b *versionBases) baseOf(ctx context.Context, tp connectors.TopicPartition, offset int64) (int64, error) {
	if base, ok := b.known[tp]; ok {
		return base, nil
	}
	p := partition{tp: tp}
	if b.tc.VoidBelow != nil {
		p.void = b.tc.VoidBelow(tp)
	}
	sum := sha256.Sum256(fmt.Appendf(nil, "%s\x00%s\x00%d\x00%d", b.tc.Connector, tp.Topic, tp.Partition, p.void))
	id := hex.EncodeToString(sum[:16])
	note := map[string]any{
		"connector": b.tc.Connector, "topic": tp.Topic, "partition": tp.Partition, "void": p.void,
		"base": max(time.Now().UnixMicro()-offset, 1),
	}
	body, err := json.Marshal(note)
	if err != nil {
		return 0, err
	}
	// Only the first to create the document sets the base.
	err = b.server.client.call(ctx, http.MethodPut, "/"+b.index+"/_create/"+id, body, &struct{}{})
	if se, ok := errors.AsType[*statusError](err); err != nil && (!ok || se.status != http.StatusConflict) {
		return 0, fmt.Errorf("cannot write to index %s: %w", b.index, err)
	}
	var got struct {
		Source struct{ Base int64 } `json:"_source"`
	}
	if err := b.server.client.call(ctx, http.MethodGet, "/"+b.index+"/_doc/"+id, nil, &got); err != nil {
		return 0, fmt.Errorf("cannot read index %s: %w", b.index, err)
	}
	if got.Source.Base == 0 {
		return 0, fmt.Errorf("index %s has an invalid document, which lacks the partition's first version: %s",
			b.index, id)
	}
	b.known[tp] = got.Source.Base
	return got.Source.Base, nil
}
