// Package trim deletes the records of a topic that no connector needs any more. The embedded broker has no other tool
// that frees its disk before the retention time.
package trim
