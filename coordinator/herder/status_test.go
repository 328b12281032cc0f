package herder

import (
	"testing"

	"github.com/millrace/millrace/internal/api/fault"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

func statusReaderOf(c *memoryCluster) *StatusReader {
	return &StatusReader{
		cluster: clusterView{c}, notices: newConnectorNotices(clusterView{c}, nil),
		announced: newConfigValidator(c).announced, prover: func() Prover { return nil },
	}
}

func TestStatusReaderShowsFailedTask(t *testing.T) {
	t.Parallel()
	c := newMemoryCluster(t)
	c.task.State, c.task.Trace = clusterv1.State_STATE_FAILED, "disk full"
	reader := statusReaderOf(c)
	status, err := reader.Status("lake")
	if err != nil || status.Tasks[0].State != "FAILED" || status.Tasks[0].Trace != "disk full" {
		t.Errorf("got the status %+v, %v", status, err)
	}
	reader.notices.note("lake", "old offsets")
	progress, err := reader.Progress("lake")
	if err != nil || progress.Tasks[0].Error != "disk full" || len(progress.Notices) != 1 {
		t.Errorf("got the progress %+v, %v", progress, err)
	}
	_, err = reader.Problems("other")
	wantFault(t, err, fault.NotFound)
}
