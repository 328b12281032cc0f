package api

// PipelineBacklog says why a target is behind, and when it will have caught up.
type PipelineBacklog struct {
	Target string `json:"target"`
	// Limit is the stage that sets the pace.
	Limit Limit `json:"limit" enum:"source,step,kafka,target"`
	// Part names the source or target whose connector meets the limit. A load can wait for another
	// target than Target.
	Part string `json:"part"`
	// RateLimited means that max.records.per.second of that connector is the limit.
	RateLimited bool `json:"rate_limited,omitempty"`
	// Loading means that the backlog is a load, reload or repair.
	Loading bool  `json:"loading,omitempty"`
	Trend   Trend `json:"trend" enum:"catching-up,falling-behind,stalled,unknown"`
	// CatchUpMS estimates the remaining time. It is set only with the trend catching-up.
	CatchUpMS int64 `json:"catch_up_ms,omitempty"`
	// LoadLeadBytes is set if the load has stopped for the target in Part. So many loaded bytes wait for it.
	// LoadLeadFull means that they have reached snapshot.max.lead.bytes.
	LoadLeadBytes int64 `json:"load_lead_bytes,omitempty"`
	LoadLeadFull  bool  `json:"load_lead_full,omitempty"`
	// Message says all this in a sentence or two. Fix is set if the backlog cannot end by itself.
	Message string `json:"message"`
	Fix     string `json:"fix,omitempty"`
}

// Limit is a stage of a pipeline.
type Limit string

// The values of Limit.
const (
	LimitSource Limit = "source"
	LimitStep   Limit = "step"
	LimitKafka  Limit = "kafka"
	LimitTarget Limit = "target"
)

// Trend is the direction of a backlog.
type Trend string

// The values of Trend.
const (
	TrendCatchingUp    Trend = "catching-up"
	TrendFallingBehind Trend = "falling-behind"
	TrendStalled       Trend = "stalled"
	TrendUnknown       Trend = "unknown"
)

// RecentWork describes the last seconds of a task.
type RecentWork struct {
	// SpanMS is the length of that time. The next five fields are the parts that the task has spent on
	// each stage. A sink counts the wait for input as Kafka's, and a source the wait for changes as its own.
	SpanMS      int64  `json:"span_ms"`
	SourceMS    int64  `json:"source_ms"`
	StepMS      int64  `json:"step_ms"`
	KafkaMS     int64  `json:"kafka_ms"`
	TargetMS    int64  `json:"target_ms"`
	RateLimitMS int64  `json:"rate_limit_ms"`
	RecordsIn   uint64 `json:"records_in"`
	// RecordsPerSecond is the mean rate of RecordsIn over about 20 seconds.
	RecordsPerSecond float64 `json:"records_per_second,omitempty"`
	// LagMS is the age of the changes that the task works on, or 0 if it waits for new ones.
	LagMS int64 `json:"lag_ms"`
	// ReadLagMS is the age that a source's latest changes had when it read them.
	ReadLagMS int64 `json:"read_lag_ms,omitempty"`
	// Backlog is the remaining work, without that of held tables.
	Backlog     int64       `json:"backlog"`
	BacklogUnit BacklogUnit `json:"backlog_unit" enum:"records,queued-changes,log-bytes,ms"`
	// BacklogChange is the growth of Backlog in the last TrendMS.
	TrendMS       int64 `json:"trend_ms"`
	BacklogChange int64 `json:"backlog_change"`
}

// BacklogUnit is the unit of RecentWork.Backlog.
type BacklogUnit string

// The values of BacklogUnit.
const (
	// UnitRecords counts the unread messages of a topic.
	UnitRecords BacklogUnit = "records"
	// UnitQueued counts the changes that queue for a slow step.
	UnitQueued BacklogUnit = "queued-changes"
	// UnitLogBytes counts the unread bytes of a database's log.
	UnitLogBytes BacklogUnit = "log-bytes"
	// UnitMS is the lag of a source that cannot measure its log.
	UnitMS BacklogUnit = "ms"
)

// LoadWait says why a source's load waits.
type LoadWait struct {
	// Sink is the connector that is as far behind the load as it may be. LeadBytes wait for it, and Full
	// means that they have reached snapshot.max.lead.bytes.
	Sink      string `json:"sink"`
	LeadBytes int64  `json:"lead_bytes"`
	Full      bool   `json:"full,omitempty"`
	// Reader is the connector before which most of them wait. It is empty if they have not reached
	// Kafka. Reading then means that the source is still reading them.
	Reader  string `json:"reader,omitempty"`
	Reading bool   `json:"reading,omitempty"`
	// Stalled means that they make no progress.
	Stalled bool `json:"stalled,omitempty"`
}
