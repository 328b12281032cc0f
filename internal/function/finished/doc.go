// Package finished keeps the results of a step's calls across a planned stop.
//
// A task stores its progress only up to its oldest unfinished change, and only where its source or
// target allows that. The results of all later calls would be lost at a stop. So the task writes
// them to a topic, and the next task uses each of them once, in place of a call.
//
// The topic is only a cache. A result belongs to the hash of its whole input, so a lost, late or
// old entry can cost a call, but cannot change a row. That hash is also the entry's encryption key:
// a reader needs the input and the pipeline's secret to read the result.
package finished
