// Package watchdog has the kernel kill a process group at a deadline.
//
// A timer in the node cannot do that: a frozen node runs no code, and a thawed group may run before
// the node does. A kernel timer can signal only its own process. So a small helper process sets a
// timer that kills the helper, which works while it is stopped. Its death closes a pipe, and the
// pipe's signal for input is a SIGKILL to the group.
//
// It needs Linux, and does nothing on other systems.
package watchdog
