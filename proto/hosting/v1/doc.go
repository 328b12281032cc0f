// Package hostingv1 has the messages with which a worker runs a function's instance for another
// worker. It is generated from hosting.proto.
package hostingv1

// Magic is the first byte of such a connection to the cluster port.
const Magic = 0x02
