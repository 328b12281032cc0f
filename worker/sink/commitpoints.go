package sink

import (
	"bytes"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/tableevent"
	"github.com/millrace/millrace/internal/kafka"
)

// commitPoints returns the offsets of the messages that end a transaction of the source. Without seams, all do.
func commitPoints(msgs []kafka.Fetched, seams []seam) map[connectors.TopicPartition][]int64 {
	points := map[connectors.TopicPartition][]int64{}
	for i := range msgs {
		if seams == nil || seams[i] == between {
			tp := connectors.TopicPartition(partitionOf(&msgs[i]))
			points[tp] = append(points[tp], msgs[i].Offset)
		}
	}
	return points
}

// withTransactionEnds returns seams that also lie between the transactions before each commit mark.
// During a backlog, a mark follows only every few thousand transactions.
func withTransactionEnds(msgs []kafka.Fetched, seams []seam) []seam {
	seams, from := slices.Clone(seams), 0
	for i := range seams {
		if seams[i] != between {
			continue
		}
		if tableevent.IsCommit(&msgs[i]) {
			for _, end := range transactionEnds(msgs[from:i]) {
				seams[from+end] = between
			}
		}
		from = i + 1
	}
	return seams
}

// transactionEnds returns the index of each change that a change of another transaction follows. A table
// event has no transaction id, and stays with both neighbours. There are no ends if a row has no id: a
// join or sum writes such results for several transactions together.
func transactionEnds(msgs []kafka.Fetched) (ends []int) {
	var previous []byte
	// truncations has the reloads that stand for a truncation, and have not ended.
	truncations := map[string]bool{}
	for i := range msgs {
		if tableevent.Is(&msgs[i]) {
			e, err := tableevent.Decode(&msgs[i])
			if err != nil {
				return nil
			}
			switch reload := e.Name + " " + e.Reload; {
			case e.Empties():
				truncations[reload] = true
			case e.Kind == connectors.TableReloadEnded && truncations[reload]:
				delete(truncations, reload)
			case e.Kind == connectors.TableReloadEnded: // it may end a truncation from before these messages
				ends = nil
			}
			previous = nil
			continue
		}
		id, _ := tableevent.Value(msgs[i].Headers, tableevent.TransactionHeader)
		if len(id) == 0 {
			return nil
		}
		if previous != nil && len(truncations) == 0 && !bytes.Equal(id, previous) {
			ends = append(ends, i-1)
		}
		previous = id
	}
	return ends
}

// untilCommit returns how many messages a sink should get at once. An open transaction has only one
// connection, so it takes no whole transactions with it, at its beginning or its end.
func untilCommit(seams []seam, isStaged bool) int {
	first := slices.Index(seams, between)
	if first < 0 {
		return len(seams)
	}
	if isStaged {
		return first + 1
	}
	return cutAtSeam(seams, len(seams))
}
