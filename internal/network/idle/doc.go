// Package idle keeps the periodic checks of a database cheap while nothing changes.
//
// A probe is a cheap reading whose result changes with each input of a full check. [Schedule] says
// when to probe, [Gate] says whether the full check must follow, and [Conn] keeps the connection
// between two probes. A barrier uses neither Schedule nor Gate: it always runs the full check.
package idle
