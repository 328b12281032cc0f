package api

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/network/backoff"
)

func pipelinePath(name string) string { return Prefix + "/pipelines/" + url.PathEscape(name) }

// PipelineOption names a parameter of the requests that change or delete a pipeline.
type PipelineOption string

const (
	// DiscardWaiting lets an edit, reload or deletion give up the changes that it cannot deliver first.
	DiscardWaiting PipelineOption = "discard_waiting"
	// KeepSlots makes a deletion leave the sources' slots and publications.
	KeepSlots PipelineOption = "keep_slots"
	// Clean makes a deletion also remove the topics, and the slots of unknown origin.
	Clean PipelineOption = "clean"
)

// If returns the option if a condition holds, and otherwise one without effect.
func (o PipelineOption) If(isSet bool) PipelineOption {
	if isSet {
		return o
	}
	return ""
}

func withOptions(path string, options []PipelineOption) string {
	query := url.Values{}
	for _, o := range options {
		if o != "" {
			query.Set(string(o), "true")
		}
	}
	if len(query) == 0 {
		return path
	}
	return path + "?" + query.Encode()
}

// AbandonedSlots lists the slots of Millrace that no connector uses, on the servers of all sources.
func (c *Client) AbandonedSlots(ctx context.Context) (out []Leftover, err error) {
	err = c.Do(ctx, http.MethodGet, Prefix+"/abandoned-slots", nil, &out)
	return out, err
}

// Pipelines lists all pipelines.
func (c *Client) Pipelines(ctx context.Context) (out *Pipelines, err error) {
	err = c.Do(ctx, http.MethodGet, Prefix+"/pipelines", nil, &out)
	return out, err
}

// Pipeline describes a pipeline.
func (c *Client) Pipeline(ctx context.Context, name string) (out *Pipeline, err error) {
	err = c.Do(ctx, http.MethodGet, pipelinePath(name), nil, &out)
	return out, err
}

// PlanPipeline checks a spec against its sources and targets. It changes nothing.
func (c *Client) PlanPipeline(ctx context.Context, spec PipelineSpec) (out *PipelinePlan, err error) {
	err = c.Do(ctx, http.MethodPost, Prefix+"/pipeline-plans", spec, &out)
	return out, err
}

// CreatePipeline creates a pipeline. It fails if the name is taken.
func (c *Client) CreatePipeline(ctx context.Context, spec PipelineSpec) (out *Pipeline, err error) {
	err = c.Do(ctx, http.MethodPost, Prefix+"/pipelines", spec, &out)
	return out, err
}

// PutPipeline creates or changes a pipeline.
func (c *Client) PutPipeline(
	ctx context.Context, spec PipelineSpec, options ...PipelineOption,
) (out *Pipeline, err error) {
	err = c.Do(ctx, http.MethodPut, withOptions(pipelinePath(spec.Name), options), spec, &out)
	return out, err
}

// DeletePipeline deletes a pipeline with its slots and publications. clean is the option Clean.
func (c *Client) DeletePipeline(
	ctx context.Context, name string, clean bool, options ...PipelineOption,
) (out *DeletedPipeline, err error) {
	options = append([]PipelineOption{Clean.If(clean)}, options...)
	err = c.Do(ctx, http.MethodDelete, withOptions(pipelinePath(name), options), nil, &out)
	return out, err
}

// PipelineStatus returns the state of a pipeline and of its tables.
func (c *Client) PipelineStatus(ctx context.Context, name string) (out *PipelineStatus, err error) {
	err = c.Do(ctx, http.MethodGet, pipelinePath(name)+"/status", nil, &out)
	return out, err
}

// PausePipeline pauses all connectors of a pipeline.
func (c *Client) PausePipeline(ctx context.Context, name string) error {
	return c.Do(ctx, http.MethodPut, pipelinePath(name)+"/pause", nil, nil)
}

// ResumePipeline resumes all connectors of a pipeline, and restarts failed tasks.
func (c *Client) ResumePipeline(ctx context.Context, name string) error {
	return c.Do(ctx, http.MethodPut, pipelinePath(name)+"/resume", nil, nil)
}

// ReloadPipeline replaces a pipeline's connectors and topics, and loads all tables again.
func (c *Client) ReloadPipeline(
	ctx context.Context, name string, options ...PipelineOption,
) (out *Pipeline, err error) {
	err = c.Do(ctx, http.MethodPost, withOptions(pipelinePath(name)+"/reload", options), nil, &out)
	return out, err
}

// ChangeTable adds, removes, pauses, resumes or reloads a table. The result has the table's full name.
func (c *Client) ChangeTable(ctx context.Context, pipeline string, in TableAction) (out *TableAction, err error) {
	err = c.Do(ctx, http.MethodPost, pipelinePath(pipeline)+"/tables", in, &out)
	return out, err
}

// SuspendedRows lists the rows and tables that the steps and targets of a pipeline have suspended.
func (c *Client) SuspendedRows(ctx context.Context, pipeline string) (out *ParkedRows, err error) {
	err = c.Do(ctx, http.MethodGet, pipelinePath(pipeline)+"/parked", nil, &out)
	return out, err
}

// RetryParkedRows begins a retry of parked rows. The result has the table's full name.
func (c *Client) RetryParkedRows(ctx context.Context, pipeline string, in ParkedAction) (out *ParkedAction, err error) {
	err = c.Do(ctx, http.MethodPost, pipelinePath(pipeline)+"/parked", in, &out)
	return out, err
}

// SyncPipeline makes one round of WaitForPipeline. It takes up to about a second.
func (c *Client) SyncPipeline(ctx context.Context, name string, token int64) (out *PipelineSync, err error) {
	err = c.Do(ctx, http.MethodPost, pipelinePath(name)+"/sync", SyncRequest{Token: token}, &out)
	return out, err
}

const (
	// obstaclePatience outlasts an election, and the back-off of a task or table whose problem was just fixed.
	obstaclePatience = 45 * time.Second
	// obstacleGap is the time without an obstacle after which it counts as removed. A failing task looks healthy for a
	// moment after each restart.
	obstacleGap = 10 * time.Second
)

// WaitForPipeline returns when the targets have all changes that the sources committed before the call. It fails if an
// obstacle is final or lasts. progress may be nil.
func (c *Client) WaitForPipeline(ctx context.Context, name string, progress func(*PipelineSync)) error {
	var token int64
	var firstSeen, lastSeen time.Time
	for {
		round, err := c.SyncPipeline(ctx, name, token)
		if err != nil {
			kind := fault.KindOf(err)
			if kind == fault.NotFound || kind == fault.Invalid || kind == fault.Unavailable && token == 0 {
				return err
			}
			if err := backoff.Sleep(ctx, time.Second); err != nil {
				return err
			}
			round = &PipelineSync{Token: token, Obstacle: err.Error()}
		}
		if token = round.Token; progress != nil {
			progress(round)
		}
		if round.Done {
			return nil
		}
		if round.Obstacle == "" {
			if time.Since(lastSeen) > obstacleGap {
				firstSeen = time.Time{}
			}
			continue
		}
		if lastSeen = time.Now(); firstSeen.IsZero() {
			firstSeen = lastSeen
		}
		if round.Final || time.Since(firstSeen) > obstaclePatience {
			return fault.New(fault.Conflict, "pipeline %s cannot catch up: %s", name, round.Obstacle)
		}
	}
}
