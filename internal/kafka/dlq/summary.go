package dlq

import (
	"cmp"
	"context"
	"slices"

	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/kafka"
)

// Reason is what dead letters of one cause have in common.
type Reason struct {
	Connector string `json:"connector"`
	Stage     string `json:"stage"`
	Reason    string `json:"reason"`
	Records   int    `json:"records"`
	NewestMS  int64  `json:"newest_unix_ms"`
}

// maxReasons bounds what Summarize keeps of one topic; what comes after is counted together.
const maxReasons = 100

// Summary counts the letters of a queue by reason.
type Summary struct {
	Topic      string   `json:"topic"`
	Connectors []string `json:"connectors"`
	Records    int      `json:"records"`
	// Replayed is how many of them were written back.
	Replayed int       `json:"replayed"`
	Reasons  []*Reason `json:"reasons"`
}

func (d *Summary) add(l Letter) {
	d.Records++
	r := &Reason{Connector: l.Connector, Stage: l.Stage, Reason: ReasonOf(l.Reason)}
	at := slices.IndexFunc(d.Reasons, func(x *Reason) bool {
		return x.Connector == r.Connector && x.Stage == r.Stage && x.Reason == r.Reason
	})
	switch {
	case at >= 0:
		r = d.Reasons[at]
	case len(d.Reasons) > maxReasons:
		r = d.Reasons[maxReasons]
	case len(d.Reasons) == maxReasons:
		r.Connector, r.Stage, r.Reason = "", "", "(other reasons)"
		fallthrough
	default:
		d.Reasons = append(d.Reasons, r)
	}
	r.Records++
	r.NewestMS = max(r.NewestMS, l.TimestampMS)
}

// ReasonOf is the reason for which letters are counted together.
func ReasonOf(text string) string {
	if text == "" {
		return "(no reason: " + config.DeadContext + " was off)"
	}
	return General(text)
}

// Summarize reads a whole queue. notes is the topic of the source offsets; if it is empty, no letter
// counts as replayed. The most frequent reason comes first.
func Summarize(ctx context.Context, k kafka.Config, a *kafka.Admin, topic, notes string) (*Summary, error) {
	var replayed Replayed
	if notes != "" {
		var err error
		if replayed, err = readReplayed(ctx, k, a, notes, topic); err != nil {
			return nil, err
		}
	}
	d := &Summary{Topic: topic, Reasons: []*Reason{}}
	all := Selection{Topic: topic, Partition: -1, To: -1, Configured: true}
	err := all.Read(ctx, k, a, func(l Letter) error {
		if d.add(l); replayed.Has(l.Partition, l.Offset) {
			d.Replayed++
		}
		return nil
	})
	slices.SortStableFunc(d.Reasons, func(x, y *Reason) int { return cmp.Compare(y.Records, x.Records) })
	return d, err
}
