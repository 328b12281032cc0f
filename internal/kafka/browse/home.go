package browse

import (
	"bytes"
	"context"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/kafka"
)

const (
	// homeSample is how many of a topic's newest records show how its keys are written.
	homeSample = 16
	// homeOffsetsMin is the size of the smallest topic for which Home chooses. Smaller ones are quick to search whole.
	homeOffsetsMin = 10_000
)

// Home returns the partition that the hash of a key selects in a large topic, or -1 if a search must read all
// partitions. Other partitions can still have records of the key, for example from before the topic got more
// partitions.
func (v *Viewer) Home(ctx context.Context, k kafka.Config, a *kafka.Admin, topic, key string) (int32, error) {
	page, err := Read(ctx, k, a, Query{Topic: topic, Partition: -1, Limit: homeSample, Bytes: stepBytes})
	if err != nil {
		return -1, err
	}
	offsets := int64(0)
	for n, end := range page.End {
		offsets += end - page.First[n]
	}
	if offsets < homeOffsetsMin || len(page.End) == 1 || len(page.Records) < homeSample {
		return -1, nil
	}
	return v.home(page.Records, int32(len(page.End)), key), nil
}

// home chooses a partition only if all records of a sample agree: their partitions follow from the hashes of their
// keys, the keys are the rows' primary keys, and all keys have the same form.
func (v *Viewer) home(sample []kafka.Fetched, partitions int32, key string) int32 {
	var stored []byte
	for i := range sample {
		m := &sample[i]
		if m.Key == nil || v.own.BinaryKey() != "" || kafka.PartitionOf(m.Key, partitions) != m.Partition {
			return -1
		}
		texts := keyTexts(v.key(m.Key))
		own := texts[len(texts)-1]
		records, _, err := v.decode(m)
		if err != nil {
			return -1
		}
		for _, r := range records {
			if keys := rowKeys(r.Value); len(keys) > 0 && !slices.Contains(keys, own) {
				return -1
			}
		}
		like := replaceValues(m.Key, strings.Split(own, ","), strings.Split(key, ","))
		if like == nil || stored != nil && !bytes.Equal(like, stored) {
			return -1
		}
		stored = like
	}
	// A key that the user gave as JSON, or a value that needs escapes, does not fit into the form.
	if stored == nil || strings.ContainsAny(key, `"\{`) || !slices.Contains(keyTexts(v.key(stored)), key) {
		return -1
	}
	return kafka.PartitionOf(stored, partitions)
}

// replaceValues returns a stored key with other values for its columns, or nil if they do not fit. It goes backwards,
// because a schema comes before the values.
func replaceValues(stored []byte, old, values []string) []byte {
	if len(old) != len(values) {
		return nil
	}
	out, end := bytes.Clone(stored), len(stored)
	for i, text := range slices.Backward(old) {
		if end = bytes.LastIndex(out[:end], []byte(text)); end < 0 || text == "" {
			return nil
		}
		out = slices.Replace(out, end, end+len(text), []byte(values[i])...)
	}
	return out
}
