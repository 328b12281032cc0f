package dlq

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strconv"
	"strings"

	"github.com/millrace/millrace/internal/kafka"
)

// Prefix of the headers that tell of a failure, in Kafka Connect's names.
const Prefix = "__connect.errors."

// ReplayedHeader is what a replayed record has: the dead letter that it was.
const ReplayedHeader = "millrace.replayed"

// Letter is a dead letter.
type Letter struct {
	kafka.Fetched
	// Origin is the topic that the record was in, or was meant for when a source could not write it: then OriginOffset is
	// -1.
	Origin          string
	OriginPartition int32
	OriginOffset    int64
	Connector       string
	Task            string
	Stage           string
	Reason          string
	// Told: the headers tell of a failure, as they do unless errors.deadletterqueue.context.headers.enable is off.
	Told bool
}

// Of reads what a message's headers tell of its failure.
func Of(m kafka.Fetched) Letter {
	l := Letter{Fetched: m, OriginPartition: -1, OriginOffset: -1}
	for _, h := range m.Headers {
		key, ours := strings.CutPrefix(h.Key, Prefix)
		if !ours {
			continue
		}
		l.Told = true
		v := string(h.Value)
		switch key {
		case "topic":
			l.Origin = v
		case "partition":
			if n, err := strconv.ParseInt(v, 10, 32); err == nil {
				l.OriginPartition = int32(n)
			}
		case "offset":
			if n, err := strconv.ParseInt(v, 10, 64); err == nil {
				l.OriginOffset = n
			}
		case "connector.name":
			l.Connector = v
		case "task.id":
			l.Task = v
		case "stage":
			l.Stage = v
		case "exception.message":
			l.Reason = v
		}
	}
	return l
}

// valueDropped reports whether the queue had no room for the record's value.
func (l *Letter) valueDropped() bool {
	return slices.ContainsFunc(l.Headers, func(h kafka.Header) bool { return h.Key == Prefix+"value.dropped" })
}

// Cause names what letters with the same reason have in common: connector, stage, and the reason without its numbers.
func (l *Letter) Cause() string {
	sum := sha256.Sum256([]byte(l.Connector + "\x00" + l.Stage + "\x00" + l.General()))
	return hex.EncodeToString(sum[:6])
}

// General is the first line of the reason with # in the place of each number: letters of one cause differ in these.
func (l *Letter) General() string { return General(l.Reason) }

// General generalises any reason.
func General(text string) string {
	first, _, _ := strings.Cut(text, "\n")
	var b strings.Builder
	digits := false
	for _, r := range first {
		if r >= '0' && r <= '9' {
			if !digits {
				b.WriteByte('#')
			}
			digits = true
			continue
		}
		digits = false
		b.WriteRune(r)
	}
	return b.String()
}
