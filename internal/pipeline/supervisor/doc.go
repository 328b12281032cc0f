// Package supervisor runs package control on the leader, with one loop for each pipeline.
//
// The loop reads the facts, steps the copies, stores their states, and starts the work that their
// orders call for. It decides nothing itself. Jobs, messages and chores run beside the loop, so a
// query that hangs cannot block it. An order that writes is durable before it is carried out.
package supervisor
