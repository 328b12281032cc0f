package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"time"
)

// DeployFunction is the body of PUT /millrace/v1/functions/x: a version of a function, which becomes the current one. Settings are the function.* keys of
// a transform's config, without those of Scale.
type DeployFunction struct {
	// Version; empty: the next number.
	Version  string            `json:"version,omitempty"`
	Settings map[string]string `json:"settings"`
	// Code is what was uploaded with PUT /millrace/v1/code/{digest}.
	Code  *FunctionCode  `json:"code,omitempty"`
	Scale *FunctionScale `json:"scale,omitempty"`
	// Shadow: the version does not become the current one; it runs beside it and is compared.
	Shadow *FunctionShadow `json:"shadow,omitempty"`
	// Canary: the version does not become the current one; it gets a share of the keys.
	Canary *FunctionCanary `json:"canary,omitempty"`
	// Gate is how many records a version must have shadowed, with every difference accepted, before it may become the current one; 0: none. A version that
	// is deployed then begins as a shadow. What is left out stays as it is.
	Gate *uint64 `json:"gate,omitempty"`
}

// FunctionShadow asks for a version to run beside the current one.
type FunctionShadow struct {
	Version string `json:"version,omitempty"`
	// PromoteAfter is after how many records without a difference that is not accepted it becomes the current one by itself; 0: on command only.
	PromoteAfter uint64 `json:"promote_after,omitempty"`
}

// FunctionCanary asks for a version to have a share of the keys.
type FunctionCanary struct {
	// Version; empty: the one that has a share already.
	Version string `json:"version,omitempty"`
	// SharePercent of the keys, by their hash: from 0.01 to 99.99.
	SharePercent float64 `json:"share_percent"`
	// MaxErrorsPercent: it is taken back by itself when it fails more of its records that the current version can do; 100: never. Default 1.
	MaxErrorsPercent *float64 `json:"max_errors_percent,omitempty"`
}

// CanaryReport is how the version does that a share of the keys goes through, over all tasks, since it began to run there.
type CanaryReport struct {
	Version string `json:"version"`
	// SharePercent of the keys that go through it; 0: it was taken back, for the reason in Ended.
	SharePercent     float64 `json:"share_percent"`
	MaxErrorsPercent float64 `json:"max_errors_percent"`
	BeganUnixMS      int64   `json:"began_unix_ms"`
	Ended            string  `json:"ended,omitempty"`
	// Tasks in which it has its share by now.
	Tasks int `json:"tasks"`
	// Records that it was given, and how many of them it could not do and the current version could.
	Records uint64 `json:"records"`
	Worse   uint64 `json:"worse"`
	// Usage is its own, CurrentUsage that of the current version in the same time.
	Usage        *FunctionUsage `json:"usage"`
	CurrentUsage *FunctionUsage `json:"current_usage"`
	// Errors say why it does not run in some tasks; the current version has all keys there.
	Errors []string `json:"errors,omitempty"`
}

// AcceptDifferences names fields that may differ.
type AcceptDifferences struct {
	Fields []string `json:"fields"`
}

// ShadowReport is how what a shadow makes compares with what is written, over all tasks, since it runs there.
type ShadowReport struct {
	Version      string   `json:"version"`
	BeganUnixMS  int64    `json:"began_unix_ms"`
	PromoteAfter uint64   `json:"promote_after"`
	Accepted     []string `json:"accepted"`
	// Records that were the same in both, that differ, and that were not compared because the shadow does not keep up or does not run.
	Equal       uint64             `json:"equal"`
	Different   uint64             `json:"different"`
	Skipped     uint64             `json:"skipped"`
	Differences []ShadowDifference `json:"differences"`
	Samples     []ShadowSample     `json:"samples"`
	// Errors say why it does not run in some tasks.
	Errors []string `json:"errors,omitempty"`
	// Unaccepted are the fields that differ and are not accepted.
	Unaccepted []string `json:"unaccepted"`
}

// Compared is how many records were compared.
func (s *ShadowReport) Compared() uint64 { return s.Equal + s.Different }

// ShadowDifference is in how many records a field differs: a path in the JSON of the value (data[].email), key, headers.NAME, topic, timestamp, records or
// outcome.
type ShadowDifference struct {
	Field    string `json:"field"`
	Records  uint64 `json:"records"`
	Accepted bool   `json:"accepted"`
}

// ShadowSample is one difference: of which record, and what the two versions made.
type ShadowSample struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Field     string `json:"field"`
	Current   string `json:"current"`
	Shadow    string `json:"shadow"`
}

// FunctionCode names what was uploaded.
type FunctionCode struct {
	// Digest is the SHA-256 of the bytes, in hex.
	Digest string `json:"digest"`
	// File is the name of the single file that the bytes are; empty: they are a tar archive.
	File string `json:"file,omitempty"`
	Size int64  `json:"size,omitempty"`
}

// FunctionScale is how many instances there are in each task: function.instances.min and so on. What is left out stays as it is.
type FunctionScale struct {
	Min           *int   `json:"min,omitempty"`
	Max           *int   `json:"max,omitempty"`
	IdleTimeoutMS *int64 `json:"idle_timeout_ms,omitempty"`
	DrainTargetMS *int64 `json:"drain_target_ms,omitempty"`
	// Auto lets the instances follow the backlog, on all workers. If it is true, a request's Max is
	// ignored, and a response's Max is the hard bound. A request with only Max turns it off.
	Auto *bool `json:"auto,omitempty"`
	// MaxCalls caps the changes in flight, and MaxRate those per second, in the whole cluster. 0: no cap.
	MaxCalls *int     `json:"max_calls,omitempty"`
	MaxRate  *float64 `json:"max_rate,omitempty"`
}

// FunctionVersion names a version.
type FunctionVersion struct {
	// Version; empty: the one that was current before.
	Version string `json:"version,omitempty"`
}

// Function describes a function that is deployed.
type Function struct {
	Name    string `json:"name"`
	Current string `json:"current"`
	// Before is what was current before, oldest first: rollback takes the last.
	Before   []string          `json:"before"`
	Versions []DeployedVersion `json:"versions"`
	Scale    *FunctionScale    `json:"scale"`
	// Gate is how many records a version must shadow before it may become the current one; 0: none.
	Gate   uint64        `json:"gate"`
	Shadow *ShadowReport `json:"shadow,omitempty"`
	Canary *CanaryReport `json:"canary,omitempty"`
	// Connectors whose config names it.
	Connectors []string       `json:"connectors"`
	Tasks      []FunctionTask `json:"tasks"`
	CreatedMS  int64          `json:"created_unix_ms"`
	ChangedMS  int64          `json:"changed_unix_ms"`
	// Load is the present work of all tasks.
	Load *FunctionLoad `json:"load,omitempty"`
	// UsageOutsideTasks counts the calls of comparisons, previews and trials since the leader started.
	UsageOutsideTasks map[string]FunctionUsage `json:"usage_outside_tasks,omitempty"`
}

// DeployedVersion is one version, which never changes.
type DeployedVersion struct {
	Version string `json:"version"`
	// Digest is the SHA-256 of settings and code.
	Digest    string            `json:"digest"`
	Settings  map[string]string `json:"settings"`
	Code      *FunctionCode     `json:"code,omitempty"`
	CreatedMS int64             `json:"created_unix_ms"`
}

// FunctionTask is how a task that uses the function stands to it.
type FunctionTask struct {
	Connector string `json:"connector"`
	Task      int32  `json:"task"`
	State     string `json:"state" enum:"UNASSIGNED,RUNNING,PAUSED,STOPPED,FAILED,RESTARTING"`
	Worker    string `json:"worker"`
	// Version that its records go through; empty: none works.
	Version     string `json:"version"`
	SinceUnixMS int64  `json:"since_unix_ms,omitempty"`
	// Wanted is the version that is to work and does not, for the reason in Error.
	Wanted        string `json:"wanted,omitempty"`
	Error         string `json:"error,omitempty"`
	RetryAtUnixMS int64  `json:"retry_at_unix_ms,omitempty"`
	Instances     int32  `json:"instances"`
}

func function(name string, more string) string {
	return Prefix + "/functions/" + url.PathEscape(name) + more
}

// Functions lists the functions that are deployed.
func (c *Client) Functions(ctx context.Context) (out []Function, err error) {
	err = c.Do(ctx, http.MethodGet, Prefix+"/functions", nil, &out)
	return out, err
}

// Function describes a function.
func (c *Client) Function(ctx context.Context, name string) (out *Function, err error) {
	err = c.Do(ctx, http.MethodGet, function(name, ""), nil, &out)
	return out, err
}

// DeployFunction makes a version of a function, and of the function itself where there is none, and makes it the current one.
func (c *Client) DeployFunction(ctx context.Context, name string, in DeployFunction) (out *Function, err error) {
	err = c.Do(ctx, http.MethodPut, function(name, ""), in, &out)
	return out, err
}

// DeleteFunction deletes a function that no connector uses.
func (c *Client) DeleteFunction(ctx context.Context, name string) error {
	return c.Do(ctx, http.MethodDelete, function(name, ""), nil, nil)
}

// ScaleFunction changes how many instances there are.
func (c *Client) ScaleFunction(ctx context.Context, name string, in FunctionScale) (out *Function, err error) {
	err = c.Do(ctx, http.MethodPut, function(name, "/scale"), in, &out)
	return out, err
}

// RollbackFunction makes a version the current one again; empty: the one before.
func (c *Client) RollbackFunction(ctx context.Context, name, version string) (out *Function, err error) {
	err = c.Do(ctx, http.MethodPost, function(name, "/rollback"), FunctionVersion{Version: version}, &out)
	return out, err
}

// ShadowFunction runs a version beside the current one, for comparison.
func (c *Client) ShadowFunction(ctx context.Context, name string, in FunctionShadow) (out *Function, err error) {
	err = c.Do(ctx, http.MethodPut, function(name, "/shadow"), in, &out)
	return out, err
}

// EndShadow ends the comparison.
func (c *Client) EndShadow(ctx context.Context, name string) error {
	return c.Do(ctx, http.MethodDelete, function(name, "/shadow"), nil, nil)
}

// CanaryFunction gives a version a share of the keys, or another share.
func (c *Client) CanaryFunction(ctx context.Context, name string, in FunctionCanary) (out *Function, err error) {
	err = c.Do(ctx, http.MethodPut, function(name, "/canary"), in, &out)
	return out, err
}

// EndCanary gives all keys back to the current version.
func (c *Client) EndCanary(ctx context.Context, name string) error {
	return c.Do(ctx, http.MethodDelete, function(name, "/canary"), nil, nil)
}

// PromoteFunction makes the shadow, or the canary, the current version.
func (c *Client) PromoteFunction(ctx context.Context, name string) (out *Function, err error) {
	err = c.Do(ctx, http.MethodPost, function(name, "/promote"), nil, &out)
	return out, err
}

// AcceptDifferences says that fields may differ.
func (c *Client) AcceptDifferences(ctx context.Context, name string, fields []string) (out *Function, err error) {
	err = c.Do(ctx, http.MethodPost, function(name, "/accept"), AcceptDifferences{Fields: fields}, &out)
	return out, err
}

// FunctionLogs returns the last log lines of a function's instances.
func (c *Client) FunctionLogs(ctx context.Context, name string) (out *Logs, err error) {
	err = c.Do(ctx, http.MethodGet, function(name, "/logs"), nil, &out)
	return out, err
}

// codeTime is how long code may be on its way: as long as nodes let it.
const codeTime = 10 * time.Minute

// patient is c with time for code, which other calls' limit would cut off on a slow line.
func (c *Client) patient() *Client {
	own, h := *c, *c.HTTP
	h.Timeout = codeTime
	own.HTTP = &h
	return &own
}

// PutCode uploads the bytes that a digest names.
func (c *Client) PutCode(ctx context.Context, digest string, size int64, r io.Reader) error {
	return c.patient().send(ctx, http.MethodPut, Prefix+"/code/"+url.PathEscape(digest), body{r, "application/octet-stream", size}, nil)
}

// FetchCode reads the bytes that a digest names, and gives them to put.
func (c *Client) FetchCode(ctx context.Context, digest string, put func(io.Reader) error) error {
	resp, err := c.patient().open(ctx, http.MethodGet, Prefix+"/code/"+url.PathEscape(digest)+"/content", body{})
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return put(resp.Body)
}

// HasCode reports whether the cluster has the code that a digest names.
func (c *Client) HasCode(ctx context.Context, digest string) (has bool, err error) {
	var out CodeInfo
	err = c.Do(ctx, http.MethodGet, Prefix+"/code/"+url.PathEscape(digest), nil, &out)
	if err != nil {
		return false, fmt.Errorf("cannot look for code %s: %w", digest, err)
	}
	return out.Stored, nil
}

// CodeInfo answers GET /millrace/v1/code/{digest}.
type CodeInfo struct {
	Digest string `json:"digest"`
	// Stored: a coordinator has it.
	Stored bool `json:"stored"`
}
