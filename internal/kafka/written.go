package kafka

import "github.com/IBM/sarama"

// Written is where and with which time a broker has stored a message.
type Written struct {
	TopicPartition
	Offset      int64
	TimestampMS int64
}

// watch registers a message of a batch. Until the broker answers, w.Offset counts from the start of the batch.
func (k *batcher) watch(b *sarama.RecordBatch, w *Written) {
	if k.watched == nil {
		k.watched = map[*sarama.RecordBatch][]*Written{}
	}
	k.watched[b] = append(k.watched[b], w)
}

// written completes the places of a batch's messages with the broker's answer.
func (k *batcher) written(b *sarama.RecordBatch, answer *sarama.ProduceResponseBlock) {
	for _, w := range k.watched[b] {
		w.Offset += answer.Offset
		if !answer.Timestamp.IsZero() { // the topic has LogAppendTime
			w.TimestampMS = answer.Timestamp.UnixMilli()
		}
	}
	delete(k.watched, b)
}
