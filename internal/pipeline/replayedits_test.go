package pipeline

import "github.com/millrace/millrace/internal/pipeline/stored"

type editedCluster struct {
	stored.Cluster
	times map[string]stored.EditTimes
}

func (c editedCluster) EditTimes(connector string) stored.EditTimes { return c.times[connector] }
