// Command bench compares Millrace with Kafka Connect and Debezium from outside: one machine, one database,
// one table and one broker for both, each alone, in turn, round after round. A consumer of the topic takes
// the measurements; the systems' own metrics are not used.
//
//	make bench                     the whole comparison, about an hour; the manual gets the tables
//	go run ./internal/dev/bench -help  parts of it
//
// The part copy measures the whole way from one database into another, beside the databases' own replication, pgloader
// and Debezium. A short run is
//
//	go run ./internal/dev/bench -parts copy -routes postgres-postgres -systems pipeline,subscription -rounds 1
//
// The part conditions measures costs hidden by loopback and a warm cache: a distant target, a target that
// waits, random keys, a load beside changes, shards, and the memory for a long backlog:
//
//	go run ./internal/dev/bench -parts conditions -conditions distance:postgres:1000,waiting:hot -rounds 1
//
// The part slow measures functions and HTTP targets that wait for a service, beside the same handler
// in a plain loop:
//
//	go run ./internal/dev/bench -parts slow -cases go:step:even,http:target:tail -rounds 1
//
// The part idle measures the processor time and memory of three nodes with -pipelines idle pipelines.
//
// The part busy counts restarts beside processes that occupy the whole machine. The part frozen
// measures how long a suspended node stops a copy.
//
// A round measures Debezium once and Millrace twice; the two runs of Millrace tell how much of a difference is
// noise. For each system and table it measures
//
//	snapshot   rows/s of an initial snapshot, from the first fifth of the rows to the last row
//	catch-up   rows/s of the binlog that grew while the connector was stopped, likewise
//	memory     the largest resident size of the process up to then
//	cpu        processor time of the process for a row, both parts together
//	latency    from before the INSERT was sent until a consumer of committed records has it, at a given rate
//
// and checks that each row came exactly once. The part sink measures the sql sink beside Debezium's JDBC sink and the
// target's own loader. The part decoder measures PostgreSQL's decoding of its log, which limits the postgres source.
//
// With -parts function it measures records of 550 bytes on their way from a full topic through a function that passes
// them on into another topic, exactly once: how many a second, and the processor time that each takes. With -parts
// call it measures what the function adds to the latency of a single record, in less than a minute. "none" is a
// transform without a process, so the difference is what the call by gRPC takes:
//
//	go run ./internal/dev/bench -parts function
//	go run ./internal/dev/bench -parts call
package main
