package pipeline

// indexedCluster is a Cluster that tells when its state has changed.
type indexedCluster interface {
	// Index returns the Raft index of the last command.
	Index() uint64
	// Names lists the pipelines without decoding them.
	Names() []string
}

// cachedPipeline spares a periodic job the decoding of an unchanged pipeline. It is not safe for
// concurrent use.
type cachedPipeline struct {
	pipeline *Pipeline
	index    uint64
}

// get is Service.Get, but the caller must not change the result.
func (c *cachedPipeline) get(s *Service, name string) (p *Pipeline, err error) {
	cluster, ok := s.cluster.(indexedCluster)
	if !ok {
		return s.Get(name)
	}
	if index := cluster.Index(); c.pipeline == nil || index != c.index {
		c.index = index
		c.pipeline, err = s.Get(name)
	}
	return c.pipeline, err
}
