// Package pipeline connects the parts that turn the definition of a pipeline into ordinary connectors,
// and manage them as a group. Service runs on the leader.
//
// Each part imports only the parts before it in this list. The parts with a star do no I/O.
//
//	definition*  the file, and its validation
//	stored       the pipeline in Raft, and the interface to the cluster
//	expansion*   the configs of the connectors
//	revision     the connectors that an edit keeps, and the tables that it loads
//	wording*     the file's names for the keys of connectors
//	status*      states, problems and notes
//	incidents*   the history of problems
//	live         the leader's present knowledge
//	barrier      waits until changes have arrived
//	planning     the checks of a change
//	rollout      carries out a change
//	replay, cutover, operations   the requests of users
//	monitor      serves the status and the metrics
//	watch        connects each pipeline to its supervisor, which runs package control
package pipeline
