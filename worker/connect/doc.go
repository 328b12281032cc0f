// Package connect runs connectors of other programs by the contract connector.v1, and Kafka Connect's plugins as
// the first of them.
//
//	plugin.path ──► folder ──► index (written once) ──► connectors.Plugin
//	                  └──► host: one JVM for a set of folders, shared by their tasks ──► streams: planner, source, sink
//
// Java runs the connector, its task, converters and transforms. The worker's own loops do the rest, as for
// connectors that are built in. A task outside the host uses a plugin's converter, transform or predicate as a part,
// with one call for each record.
//
// A host belongs to Hosts, which ends it some time after its last user. A task that does not stop in time costs
// its host: the other tasks there begin anew in another one.
package connect
