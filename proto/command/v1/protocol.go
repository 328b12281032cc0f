package commandv1

const (
	// Protocol is the newest protocol that this version understands, in the Raft log and in sessions.
	// It grows by one with each release that adds something which its predecessor must not miss.
	Protocol = 9
	// OldestProtocol is the Protocol of the previous release. No older node can share a cluster with
	// this version.
	OldestProtocol = 9
)
