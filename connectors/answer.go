package connectors

// Answerer is a sink of events that adds its receiver's answers to a pipeline's recent deliveries.
// For any other sink, the worker counts one attempt for each Put.
type Answerer interface {
	// Answer describes the record with an index in the last Put. The worker calls it on the same
	// goroutine, after Put or Flush has returned, and only for the records that it lists.
	Answer(index int) Answer
}

// Answer is a sink's account of one record.
type Answer struct {
	// Attempts counts the requests with the record that no earlier Answer has counted.
	Attempts int
	// Text is the receiver's answer to an accepted record, without secrets and values. It may be empty.
	Text string
	// Omitted is true if the sink has left the record out. Text then names the setting.
	Omitted bool
}

// Omitter is an Answerer whose settings can leave records out.
type Omitter interface {
	// MayOmit reports whether a config has such a setting. The task is not open.
	MayOmit(config map[string]string) bool
}
