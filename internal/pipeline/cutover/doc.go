// Package cutover records a pipeline's cut-over, and creates the pipeline that leads back. The steps of
// the cut-over itself are in internal/verify/pipelinecheck.
package cutover
