// Package replay runs a version of a deployed function on the records of a topic, on this machine.
// It writes the results to another topic, or compares them with those of another version or of a
// connector. It changes no offsets and no connector. internal/kafka/dlq replays dead letters.
package replay
