package sink

import (
	"bytes"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// commitPoints returns the offsets of the messages that end a transaction of the source. Without seams, all do.
func commitPoints(msgs []kafka.Fetched, seams []seam) map[connectors.TopicPartition][]int64 {
	points, from := map[connectors.TopicPartition][]int64{}, 0
	for i := range msgs {
		if seams != nil && seams[i] != between {
			continue
		}
		tp := connectors.TopicPartition(partitionOf(&msgs[i]))
		if tableevent.IsCommit(&msgs[i]) {
			points[tp] = appendTransactionEnds(points[tp], msgs[from:i])
		}
		points[tp], from = append(points[tp], msgs[i].Offset), i+1
	}
	return points
}

// appendTransactionEnds adds the offsets at which the transaction's id changes between two commit
// marks. During a backlog, a mark follows only every few hundred transactions. It adds nothing if a
// message has no id: a join or sum writes such results for several transactions together.
func appendTransactionEnds(points []int64, msgs []kafka.Fetched) []int64 {
	known := len(points)
	var previous []byte
	for i := range msgs {
		id, _ := tableevent.Value(msgs[i].Headers, tableevent.TransactionHeader)
		if len(id) == 0 {
			return points[:known]
		}
		if i > 0 && !bytes.Equal(id, previous) {
			points = append(points, msgs[i-1].Offset)
		}
		previous = id
	}
	return points
}
