package herder

import (
	"sync"

	"github.com/millrace/millrace/coordinator/state"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/wording"
	"github.com/millrace/millrace/internal/telemetry/health"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// WordedProgress is BriefProgress for a pipeline's user: its errors name the fields of the file.
func (sr *StatusReader) WordedProgress(name string) (*api.Progress, error) {
	return sr.progress(name, sr.wordedTasks)
}

// wordedTasks is taskProgress with the errors in the words of the connector's pipeline. It must happen
// here, because api.TaskProgress carries no mentions.
func (sr *StatusReader) wordedTasks(c *state.Connector, units map[int32]unit) []api.TaskProgress {
	wordingOf := sync.OnceValues(func() (w wording.Wording, found bool) {
		sr.cluster.View(func(s *state.State) {
			if name := s.PipelineOf(c.Name); name != "" {
				for _, p := range pipelinesOf(s, name) {
					w, found = wording.NewWording(p.Spec, p.Member(c.Name)), true
				}
			}
		})
		return w, found
	})
	word := func(text string, mentions *clusterv1.Mentions) string {
		if mentions == nil {
			return text
		}
		if w, found := wordingOf(); found {
			return w.Word(text, health.MentionsOf(mentions))
		}
		return text
	}
	tasks := sr.taskProgress(c, units)
	for i := range tasks {
		t, status := &tasks[i], units[int32(i)].s
		t.Error = word(t.Error, status.GetMentions())
		t.Retrying = word(t.Retrying, status.GetProgress().GetRetryingMentions())
		for j, table := range status.GetProgress().GetStreams().GetTables() {
			t.Tables[j].Cause = word(table.Cause, table.Mentions)
		}
	}
	return tasks
}
