package dispatch

// queues links the unfinished jobs: all of them by age, and those of each key in a queue. A job
// with several keys is in several queues.
type queues[T any] struct {
	oldest, newest *Job[T]
	// tails has the newest job of each key, and fence is the newest fence.
	tails map[Key]*Job[T]
	fence *Job[T]
	// tableFences has the newest fence of each table.
	tableFences map[Key]*Job[T]
}

// append makes a job the newest one.
func (q *queues[T]) append(j *Job[T]) {
	j.older = q.newest
	if q.newest == nil {
		q.oldest = j
	} else {
		q.newest.newer = j
	}
	q.newest = j
}

// link makes a job follow the older jobs that its order names. No newer job may be linked yet.
func (q *queues[T]) link(j *Job[T], order Order) {
	j.keys, j.table, j.blockers, j.followers = nil, order.Table, 0, j.firstFollower[:0]
	follow := func(earlier *Job[T]) {
		if earlier != nil && earlier != j {
			earlier.followers = append(earlier.followers, j)
			j.blockers++
		}
	}
	follow(q.fence)
	if order.Fence {
		for earlier := j.older; earlier != q.fence; earlier = earlier.older {
			follow(earlier)
		}
		q.fence = j
		return
	}
	tableFence := q.tableFences[j.table]
	follow(tableFence)
	if order.FencesTable {
		for earlier := j.older; earlier != tableFence; earlier = earlier.older {
			if earlier.table == j.table {
				follow(earlier)
			}
		}
		q.tableFences[j.table] = j
	}
	j.keys = order.Keys
	for _, key := range order.Keys {
		follow(q.tails[key])
		q.tails[key] = j
	}
}

// remove takes out a job that has no blockers. It appends the jobs that this unblocks to freed.
func (q *queues[T]) remove(j *Job[T], freed []*Job[T]) []*Job[T] {
	for _, key := range j.keys {
		if q.tails[key] == j {
			delete(q.tails, key)
		}
	}
	if q.tableFences[j.table] == j {
		delete(q.tableFences, j.table)
	}
	if q.fence == j {
		q.fence = nil
	}
	for _, follower := range j.followers {
		follower.blockers--
		if follower.blockers == 0 {
			freed = append(freed, follower)
		}
	}
	if j.older == nil {
		q.oldest = j.newer
	} else {
		j.older.newer = j.newer
	}
	if j.newer == nil {
		q.newest = j.older
	} else {
		j.newer.older = j.older
	}
	j.older, j.newer, j.followers, j.firstFollower[0] = nil, nil, nil, nil // or it would keep later jobs in memory
	return freed
}
