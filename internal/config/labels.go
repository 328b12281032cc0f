package config

// DeliveriesLabel is a label with the value true of each worker that knows complete deliveries.
const DeliveriesLabel = "feature.deliveries"

// MasksLabel is the same for the workers that know the keys StreamMasks and StreamProtect.
const MasksLabel = "feature.masks"

// SpreadLabel is the same for the workers whose sinks can share the sources of a pipeline.
const SpreadLabel = "feature.spread"

// EnumsLabel is the same for the workers that give steps and audit logs the names of ENUM and SET values.
const EnumsLabel = "feature.enums"

// ReportsLabel is the same for the workers that store the reports of functions.
const ReportsLabel = "feature.reports"

// FormatsLabel is the same for the workers that give a target of events its own format.
const FormatsLabel = "feature.formats"
