// Package remote runs the leader's jobs on workers. It knows nothing about their content.
//
// The leader's Dispatcher ranks the workers (rank.go), and invites one through its session. That
// worker dials the cluster port with the invitation's ticket (invite.go). Both sides then call each
// other's methods on this Link. A job on the leader's own node gets a Link in memory.
//
// I10: the link is a job's only access to the cluster, and is never resumed. The leader closes it
// before it gives the job to another worker, so a stale worker can neither report nor repair.
//
// Only nodes of one release share a link, so methods and their types may change freely.
package remote
