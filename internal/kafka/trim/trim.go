package trim

import (
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
)

// Result counts offsets, which include the markers of transactions.
type Result struct {
	Topic   string `json:"topic"`
	Deleted int64  `json:"deleted"`
	Kept    int64  `json:"kept"`
}

// Topic deletes the records that all connectors have processed. A topic that no connector reads needs unread.
func Topic(ctx context.Context, c *api.Client, a *kafka.Admin, topic string, unread bool) (*Result, error) {
	ends, err := a.CommittedEnds(ctx, topic)
	if err != nil {
		return nil, fmt.Errorf("topic %s: %w", topic, err)
	}
	settings, err := a.TopicSettings(ctx, topic)
	if err != nil {
		return nil, err
	}
	if strings.Contains(settings["cleanup.policy"], "compact") || ownTopic.MatchString(topic) {
		return nil, fault.New(fault.Invalid, "topic %s holds state or belongs to the cluster, so it cannot be trimmed", topic)
	}
	readers, err := positions(ctx, c, topic)
	if err != nil {
		return nil, err
	}
	if len(readers) == 0 && !unread {
		return nil, fault.New(fault.Conflict, "no connector reads topic %s; --unread deletes its records all the same", topic)
	}
	starts, err := a.ListOffsets(ctx, topic, kafka.Earliest)
	if err != nil {
		return nil, err
	}
	r, before := &Result{Topic: topic}, map[int32]int64{}
	for tp, end := range ends {
		cut := end - 1 // after a crash, the embedded broker finds a partition's end in its last file
		for _, offsets := range readers {
			cut = min(cut, offsets[tp.Partition])
		}
		cut = max(cut, starts[tp])
		before[tp.Partition], r.Deleted, r.Kept = cut, r.Deleted+cut-starts[tp], r.Kept+end-cut
	}
	return r, a.DeleteRecords(ctx, topic, before)
}

var (
	ownTopic      = regexp.MustCompile(`(^|\.)(__|millrace-)|-offsets$`)
	pipelineTopic = regexp.MustCompile(`(^|\.)millrace\.`)
)

// positions returns the committed offsets of each connector that reads a topic.
func positions(ctx context.Context, c *api.Client, topic string) (list []map[int32]int64, err error) {
	all, err := c.Expanded(ctx)
	if err != nil {
		return nil, err
	}
	stream := pipelineTopic.MatchString(topic)
	for _, x := range all {
		stream = stream || x.Info != nil && x.Info.Config[connectors.StreamTopicKey] == topic
	}
	for name, x := range all {
		if x.Info == nil || !mayRead(x.Info.Config, topic) {
			continue
		}
		offsets, err := committed(ctx, c, name, topic)
		if err == nil && x.Info.Config[config.ConnectorClass] != "transform" {
			err = checkTables(ctx, c, name, stream)
		}
		if err != nil {
			return nil, err
		}
		list = append(list, offsets)
	}
	return list, nil
}

// mayRead also holds for a subscription that it cannot understand.
func mayRead(given map[string]string, topic string) bool {
	if strings.Contains(given[config.Topics]+given[config.TopicsRegex], "${") {
		return true
	}
	if pattern := given[config.TopicsRegex]; pattern != "" {
		matches, err := regexp.MatchString("^(?:"+pattern+")$", topic)
		return matches || err != nil
	}
	return slices.Contains(strings.Fields(strings.ReplaceAll(given[config.Topics], ",", " ")), topic)
}

func committed(ctx context.Context, c *api.Client, connector, topic string) (map[int32]int64, error) {
	stored, err := c.Offsets(ctx, connector)
	if err != nil {
		return nil, err
	}
	var list []struct {
		Partition struct {
			Topic  string `json:"kafka_topic"`
			Number int32  `json:"kafka_partition"`
		}
		Offset struct {
			Next int64 `json:"kafka_offset"`
		}
	}
	text, _ := json.Marshal(stored.Offsets) // they were JSON
	if err := json.Unmarshal(text, &list); err != nil {
		return nil, fmt.Errorf("cannot read the offsets of connector %s: %w", connector, err)
	}
	offsets := map[int32]int64{}
	for _, o := range list {
		if o.Partition.Topic == topic {
			offsets[o.Partition.Number] = o.Offset.Next
		}
	}
	return offsets, nil
}

// checkTables refuses a sink that may hold tables back, because their changes lie before its offsets.
func checkTables(ctx context.Context, c *api.Client, sink string, stream bool) error {
	progress, err := c.Progress(ctx, sink)
	if err != nil {
		return err
	}
	known := !stream
	for _, task := range progress.Tasks {
		for _, t := range task.Tables {
			if known = true; t.State == api.TablePaused || t.State == api.TableSuspended || t.State == api.TableCatchingUp {
				return fault.New(fault.Conflict, "connector %s still needs records of table %s, which is %s",
					sink, t.Table, t.State)
			}
			if t.Cause != "" {
				return fault.New(fault.Conflict, "connector %s still needs the suspended rows of table %s",
					sink, t.Table)
			}
		}
	}
	if !known {
		return fault.New(fault.Conflict, "connector %s has not reported its tables; try again when it runs", sink)
	}
	return nil
}
