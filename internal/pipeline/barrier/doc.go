// Package barrier serves "pipeline wait". The sources write a token behind their changes, and each sink
// reports it when all before it is durable.
package barrier
