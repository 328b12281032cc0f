package rewind

import (
	"context"
	"errors"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/kafka"
)

// expiryMargin is how long records must still live. A target whose records expire during a replay
// cannot continue.
const expiryMargin = time.Hour

var errStop = errors.New("the reader needs no more messages")

type topicLog struct {
	config    kafka.Config
	admin     *kafka.Admin
	partition kafka.TopicPartition
}

// Open returns the committed records of a stream topic, unless they are about to expire.
func Open(ctx context.Context, c kafka.Config, admin *kafka.Admin, topic string) (*Stream, error) {
	log := topicLog{c, admin, kafka.TopicPartition{Topic: topic}}
	first, err := log.OffsetAt(ctx, kafka.Earliest)
	if err != nil {
		return nil, err
	}
	ends, err := admin.CommittedEnds(ctx, topic)
	if err != nil {
		return nil, err
	}
	all := Stream{Log: log, First: first, End: ends[log.partition]}
	settings, _ := admin.TopicSettings(ctx, topic) // without the right to read them, there is no margin
	if keptMS, _ := strconv.ParseInt(settings["retention.ms"], 10, 64); keptMS > 0 {
		keptMS -= min(keptMS/10, expiryMargin.Milliseconds())
		if first, err = all.offsetAt(ctx, time.Now().UnixMilli()-keptMS); err != nil {
			return nil, err
		}
	}
	return NewStream(ctx, log, first, all.End)
}

func (l topicLog) OffsetAt(ctx context.Context, ms int64) (int64, error) {
	offsets, err := l.admin.ListOffsets(ctx, l.partition.Topic, ms)
	return offsets[l.partition], err
}

func (l topicLog) Read(ctx context.Context, from, to int64, visit func(*kafka.Fetched) bool) error {
	first, end := map[kafka.TopicPartition]int64{l.partition: from}, map[kafka.TopicPartition]int64{l.partition: to}
	err := kafka.ReadRange(ctx, l.config, kafka.ConsumerOptions{}, first, end, func(m kafka.Fetched) error {
		if !visit(&m) {
			return errStop
		}
		return nil
	})
	if errors.Is(err, errStop) {
		return nil
	}
	return err
}
