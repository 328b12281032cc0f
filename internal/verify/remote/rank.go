package remote

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"slices"
)

// jobsAhead is the number of jobs that a worker may run beyond the least busy one.
const jobsAhead = 4

// Worker describes a live worker that is not being drained, with regard to one request.
type Worker struct {
	ID string
	// HasLabels means that it may run all connectors of the request, and HasSourceLabels their sources.
	HasLabels, HasSourceLabels bool
	// RunsTask means that it runs one of the connectors, so it probably has their secrets.
	RunsTask bool
	// OtherRelease means that it cannot share a link with the leader.
	OtherRelease bool
}

// allowed returns the workers that may see the rows. The labels of a source and a target can
// exclude each other. The source's workers then count, because they see the unmasked rows anyway.
func allowed(workers []Worker) []Worker {
	needsAll := slices.ContainsFunc(workers, func(w Worker) bool { return w.HasLabels })
	return slices.DeleteFunc(slices.Clone(workers), func(w Worker) bool {
		return !w.HasSourceLabels || needsAll && !w.HasLabels
	})
}

// rank returns the IDs of the workers that can take a job, the best first. jobs counts the running
// jobs of each. A hash of the key breaks ties, so that the jobs of a pipeline stay on one worker.
func rank(workers []Worker, key, leader string, jobs map[string]int) (ids []string) {
	workers = slices.DeleteFunc(allowed(workers), func(w Worker) bool { return w.OtherRelease })
	isBusy := map[string]bool{}
	for _, w := range workers {
		isBusy[w.ID] = slices.ContainsFunc(workers, func(other Worker) bool {
			return other.ID != leader && jobs[w.ID] >= jobs[other.ID]+jobsAhead
		})
	}
	slices.SortFunc(workers, func(a, b Worker) int {
		hashA, hashB := sha256.Sum256([]byte(key+"/"+a.ID)), sha256.Sum256([]byte(key+"/"+b.ID))
		return cmp.Or(
			falseFirst(a.ID == leader, b.ID == leader), falseFirst(isBusy[a.ID], isBusy[b.ID]),
			falseFirst(!a.RunsTask, !b.RunsTask), bytes.Compare(hashA[:], hashB[:]))
	})
	for _, w := range workers {
		ids = append(ids, w.ID)
	}
	return ids
}

func falseFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return 1
	}
	return -1
}
