package pipeline

import "context"

func (*memoryCluster) TopicRange(context.Context, string) (first, end int64, err error) {
	return 0, 7, nil
}
