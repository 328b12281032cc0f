package api

import (
	"context"
	"net/http"
	"net/url"
)

// DeadLetterQueue is one of GET /millrace/v1/dead-letters. Counts are of letters that were not replayed.
type DeadLetterQueue struct {
	Topic string `json:"topic"`
	// Connectors whose config names the topic.
	Connectors []string          `json:"connectors"`
	Records    int64             `json:"records"`
	Replayed   int64             `json:"replayed"`
	Causes     []DeadLetterCause `json:"causes"`
	// Limited: the queue is so large that counting goes on with the next request.
	Limited bool   `json:"limited"`
	Error   string `json:"error,omitempty"`
}

// DeadLetterCause is what letters with the same reason have in common.
type DeadLetterCause struct {
	// Cause names the group; empty: causes beyond the first 100, counted together.
	Cause     string `json:"cause"`
	Connector string `json:"connector"`
	Stage     string `json:"stage"`
	// Reason of the newest letter.
	Reason      string `json:"reason"`
	Records     int64  `json:"records"`
	Replayed    int64  `json:"replayed"`
	FirstUnixMS int64  `json:"first_unix_ms"`
	LastUnixMS  int64  `json:"last_unix_ms"`
	// Example is the newest letter.
	Example Place `json:"example"`
}

// ReplayLetters is the body of POST /millrace/v1/dead-letters/{topic}/replay: which letters are written back. Letters
// that were replayed before are left out, unless Letters names them.
type ReplayLetters struct {
	// Cause, Letters or All choose them.
	Cause   string   `json:"cause,omitempty"`
	Letters []Letter `json:"letters,omitempty"`
	All     bool     `json:"all,omitempty"`
	// ToTopic; empty: each letter's own topic.
	ToTopic string `json:"to_topic,omitempty"`
	// DryRun only counts.
	DryRun bool `json:"dry_run,omitempty"`
}

// Letter is the place of a dead letter in its queue.
type Letter struct {
	Partition int32 `json:"partition"`
	Offset    int64 `json:"offset"`
}

// ReplayedLetters answers it.
type ReplayedLetters struct {
	// Records by topic that were written, or would be.
	Records map[string]int `json:"records"`
	// More: a request writes at most 5,000; send it again for the others.
	More bool `json:"more"`
}

// Trial is the body of POST /millrace/v1/trials: records of a topic go through a function or a connector's config, and
// nothing is written.
type Trial struct {
	Topic string `json:"topic"`
	// Partition, From, Key, Cause and Cursor choose records as GET /millrace/v1/records/{topic} does.
	Partition *int32 `json:"partition,omitempty"`
	From      string `json:"from,omitempty"`
	Key       string `json:"key,omitempty"`
	Cause     string `json:"cause,omitempty"`
	Cursor    string `json:"cursor,omitempty"`
	// Limit of records, up to 2,000. Default: 100. Samples is how many of them are shown. Default: 20.
	Limit   int `json:"limit,omitempty"`
	Samples int `json:"samples,omitempty"`
	// Run is what they go through, and Against what that is compared with; nil: with the input.
	Run     TrialRun  `json:"run"`
	Against *TrialRun `json:"against,omitempty"`
}

// TrialRun is what records go through: a version of a deployed function, a mapping, or what a connector does with them
// before it writes.
type TrialRun struct {
	// Function and its Version; empty: the current one.
	Function string `json:"function,omitempty"`
	Version  string `json:"version,omitempty"`
	// Mapping is an expression.
	Mapping string `json:"mapping,omitempty"`
	// Connector whose config is used: for a function or mapping its function.* keys, else all of it.
	Connector string `json:"connector,omitempty"`
	// Changes of that config; an empty value removes a key.
	Changes map[string]string `json:"changes,omitempty"`
}

// TrialResult answers it.
type TrialResult struct {
	// Worker that ran it.
	Worker  string       `json:"worker"`
	Records int          `json:"records"`
	Run     TrialCounts  `json:"run"`
	Against *TrialCounts `json:"against,omitempty"`
	// Different is how many records the two make something else of, and Fields in how many each field differs. Without
	// Against: from the input.
	Different int           `json:"different"`
	Fields    []FieldCount  `json:"fields"`
	Samples   []TrialSample `json:"samples"`
	// Next is the cursor of the records behind these; empty: there are no more.
	Next          string `json:"next"`
	ReachedUnixMS int64  `json:"reached_unix_ms"`
}

// TrialCounts is what became of the records.
type TrialCounts struct {
	Kept    int `json:"kept"`
	Changed int `json:"changed"`
	Dropped int `json:"dropped"`
	Failed  int `json:"failed"`
}

// FieldCount is in how many records a field differs.
type FieldCount struct {
	Field   string `json:"field"`
	Records int    `json:"records"`
}

// TrialSample is one record with what was made of it.
type TrialSample struct {
	Input   TopicRecord   `json:"input"`
	Run     TrialOutcome  `json:"run"`
	Against *TrialOutcome `json:"against,omitempty"`
	// Different are the fields that differ.
	Different []string `json:"different"`
}

// TrialOutcome is what became of a record.
type TrialOutcome struct {
	Action string `json:"action" enum:"keep,change,drop,fail"`
	Reason string `json:"reason,omitempty"`
	// Records that were made of it, without places.
	Records []TopicRecord `json:"records"`
}

// NodeTrial is the body of POST /millrace/v1/node/trials, which the leader sends to a worker.
type NodeTrial struct {
	Runs    []NodeRun     `json:"runs"`
	Records []NodeMessage `json:"records"`
	Samples int           `json:"samples"`
}

// NodeRun is a config, or a version of a function with a connector's own settings.
type NodeRun struct {
	Name     string            `json:"name"`
	Config   map[string]string `json:"config"`
	Function *DeployedVersion  `json:"function,omitempty"`
}

// NodeMessage is a message as it is.
type NodeMessage struct {
	Topic       string       `json:"topic"`
	Partition   int32        `json:"partition"`
	Offset      int64        `json:"offset"`
	TimestampMS int64        `json:"timestamp_ms"`
	Key         []byte       `json:"key" api:"nullable"`
	Value       []byte       `json:"value" api:"nullable"`
	Headers     []NodeHeader `json:"headers,omitempty"`
}

// NodeHeader is a header of a message.
type NodeHeader struct {
	Key   string `json:"key"`
	Value []byte `json:"value" api:"nullable"`
}

// NodeTried answers it.
type NodeTried struct {
	// Counts of each run.
	Counts    []TrialCounts  `json:"counts"`
	Different int            `json:"different"`
	Fields    map[string]int `json:"fields"`
	Samples   []NodeSample   `json:"samples"`
	// Usage has an entry for each run.
	Usage []FunctionUsage `json:"usage,omitempty"`
}

// NodeSample is what became of the record with that index, in each run.
type NodeSample struct {
	Index     int           `json:"index"`
	Outcomes  []NodeOutcome `json:"outcomes"`
	Different []string      `json:"different"`
}

// NodeOutcome is what a run made of a record.
type NodeOutcome struct {
	Action   string        `json:"action" enum:"keep,change,drop,fail"`
	Reason   string        `json:"reason,omitempty"`
	Messages []NodeMessage `json:"messages,omitempty"`
}

// DeadLetters lists the dead letter queues with their causes.
func (c *Client) DeadLetters(ctx context.Context) (out []DeadLetterQueue, err error) {
	err = c.Do(ctx, http.MethodGet, Prefix+"/dead-letters", nil, &out)
	return out, err
}

// ReplayLetters writes dead letters back to their topics.
func (c *Client) ReplayLetters(ctx context.Context, topic string, in ReplayLetters) (out *ReplayedLetters, err error) {
	err = c.Do(ctx, http.MethodPost, Prefix+"/dead-letters/"+url.PathEscape(topic)+"/replay", in, &out)
	return out, err
}

// Try runs records through a function or a config and writes nothing.
func (c *Client) Try(ctx context.Context, in Trial) (out *TrialResult, err error) {
	err = c.Do(ctx, http.MethodPost, Prefix+"/trials", in, &out)
	return out, err
}
