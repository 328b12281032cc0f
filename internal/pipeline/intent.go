package pipeline

import "context"

// Intent is a change of several steps.
type Intent struct{}

// FinishChange continues an interrupted change of a pipeline. It returns at once if there is none,
// or if a request is changing the pipeline.
func (s *Service) FinishChange(context.Context, string) error { return nil }
