package kafka

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/connectors/configdef"
)

// Several Millrace clusters can share one Kafka, and their connectors can have the same names. So each stored offset
// has a mark with the id of the cluster that wrote it: a header in the offsets topic, and the beginning of the metadata
// in a consumer group. A cluster refuses offsets with another mark. Offsets without a mark come from Kafka Connect or
// an earlier release, and belong to the cluster that stores them next.

// ErrForeign means that stored offsets belong to another Millrace cluster. A retry does not help.
var ErrForeign = errors.New("another Millrace cluster owns the offsets")

const (
	// markHeader is the header with the cluster's id.
	markHeader = "millrace.cluster"
	// markPrefix begins the metadata of a group's offset. The id and a semicolon follow.
	markPrefix = markHeader + "="
	// sharedNotes begins the owner's name of notes that describe a dead letter queue. All clusters may use them.
	sharedNotes = "dead letters of "
)

// Cluster is the Millrace cluster that clients work for. All clients of a node share one. It is safe for concurrent
// use, and its fields must not change.
type Cluster struct {
	// ID returns the cluster's id as this node knows it. It is called for each commit, and must be cheap.
	ID func(context.Context) (string, error)
	// LeaderID returns the id as the leader knows it, which differs for a moment after a restore. nil: ID is exact.
	LeaderID func(context.Context) (string, error)
	// Replaces are the ids of the clusters whose offsets this cluster takes over.
	Replaces []string
	// OffsetsTopic stores the number of partitions that the keys of each topic use.
	OffsetsTopic string
	// KeyPartitions overrides these numbers, by topic.
	KeyPartitions map[string]int32
	// Replicas is the user's choice for topics whose connectors choose none. 0: EnsureTopic chooses.
	Replicas int16

	// offsetTopics has the names of all topics that EnsureTopic has prepared for offsets.
	offsetTopics sync.Map
	counts       keyCounts
}

// id returns the cluster's id, or "" if c is nil.
func (c *Cluster) id(ctx context.Context) (string, error) {
	if c == nil {
		return "", nil
	}
	id, err := c.ID(ctx)
	if err != nil {
		return "", &Error{ErrUnavailable, fmt.Errorf("cannot learn the id of this cluster: %w", err)}
	}
	return id, nil
}

func (c *Cluster) holdsOffsets(topic string) bool {
	if c == nil {
		return false
	}
	_, ok := c.offsetTopics.Load(topic)
	return ok
}

// foreign reports whether a mark is that of another cluster. Without a cluster, no mark is.
func (c *Cluster) foreign(ctx context.Context, mark string) (bool, error) {
	if c == nil || mark == "" || slices.Contains(c.Replaces, mark) {
		return false, nil
	}
	id, err := c.id(ctx)
	if err != nil || id == mark {
		return false, err
	}
	if c.LeaderID == nil {
		return true, nil
	}
	now, err := c.LeaderID(ctx)
	if err == nil && now != id {
		err = errors.New("a restore has just changed it")
	}
	if err != nil {
		return false, &Error{ErrUnavailable, fmt.Errorf("cannot confirm the id of this cluster: %w", err)}
	}
	return true, nil
}

// checkConnector returns ErrForeign if another cluster has written an offset or note of a connector.
func (c *Cluster) checkConnector(ctx context.Context, topic, connector, mark string) error {
	if foreign, err := c.foreign(ctx, mark); !foreign || strings.HasPrefix(connector, sharedNotes) {
		return err
	}
	return foreignError(mark, "connector "+connector+" in topic "+topic, configdef.Advice{
		Connector: ". Give the connector another name, or give each cluster its own offsets-topic",
		Pipeline:  ". Give the pipeline another name, or give each cluster its own offsets-topic",
	})
}

// checkGroup returns ErrForeign if another cluster has committed an offset of a group.
func (c *Cluster) checkGroup(ctx context.Context, group, mark string) error {
	if foreign, err := c.foreign(ctx, mark); !foreign {
		return err
	}
	return foreignError(mark, "consumer group "+group, configdef.Advice{
		Connector: ". Give the connector another name, or set consumer.override.group.id",
		Pipeline:  ". Give the pipeline another name",
	})
}

func foreignError(mark, what string, advice configdef.Advice) error {
	err := fmt.Errorf("%w of %s: cluster %s has stored them, and two clusters would overwrite each other's progress",
		ErrForeign, what, mark)
	return fmt.Errorf("%w. If this cluster replaces the other one, stop the other one, and start all nodes with "+
		"--replaces-clusters %s", configdef.WithAdvice(err, advice), mark)
}

// markOf returns the id of the cluster that wrote a record of the offsets topic, or "".
func markOf(m *Fetched) string {
	for _, h := range m.Headers {
		if h.Key == markHeader {
			return string(h.Value)
		}
	}
	return ""
}

// markNote returns the metadata of a group's offset. The mark comes first.
func markNote(id, note string) string {
	if id == "" {
		return note
	}
	return markPrefix + id + ";" + note
}

// splitNote undoes markNote.
func splitNote(metadata string) (id, note string) {
	if rest, ok := strings.CutPrefix(metadata, markPrefix); ok {
		id, note, _ = strings.Cut(rest, ";")
		return id, note
	}
	return "", metadata
}
