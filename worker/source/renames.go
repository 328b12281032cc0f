package source

import (
	"encoding/json"
	"slices"

	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/format/tableevent"
)

// renameOf returns the rename that the record of a table's event announces, or nil.
func (l *loop) renameOf(r *record.Record, t *record.Table) (*tableevent.Rename, error) {
	at := slices.IndexFunc(r.Headers, func(h record.Header) bool { return h.Key == tableevent.FormerHeader })
	if at < 0 {
		return nil, nil
	}
	var rename tableevent.Rename
	if err := json.Unmarshal(r.Headers[at].Value, &rename.Former); err != nil {
		return nil, err
	}
	rename.Before, rename.After = l.probe(rename.Former.Topic, rename.Former.Table(t)), l.probe(r.Topic, t)
	return &rename, nil
}

// probe returns a probe without a value if a transform or converter refuses the row. Steps report that.
func (l *loop) probe(topic string, t *record.Table) tableevent.Probe {
	r := tableevent.ProbeRecord(topic, t)
	if l.Settings.Transform != nil {
		r.Headers = append(r.Headers, commonOf(&r)...)
		if keep, err := l.Settings.Transform(&r); err != nil || !keep {
			return tableevent.Probe{Topic: topic}
		}
	}
	sample, err := l.encodeSample(&r)
	if err != nil {
		return tableevent.Probe{Topic: r.Topic}
	}
	return tableevent.Probe{Topic: r.Topic, Sample: *sample}
}
