// Package connector makes a program of connectors, which Millrace runs as a plugin.
//
// A connector is written against package connectors, like those that are built into Millrace. It registers itself
// there, and the program serves it:
//
//	func init() { connectors.RegisterWriter(connectors.Plugin{Class: "lamp", …}, open) }
//
//	func main() { connector.Serve() }
//
// Millrace finds the program beside the millrace binary if its name begins with millrace-, or in a folder of
// --plugin.path. The same package can instead be built into a millrace binary of one's own: see package millrace.
//
// Differences from a connector that is built in: Plugin.Adapt, Lean, Diagnose, Leaves and Tables have no effect,
// SourceContext.Cluster and TaskContext.Notes are nil, and tasks get no signals.
package connector
