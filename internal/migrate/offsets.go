package migrate

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
)

// cutShort says what a Debezium connector had begun and can't go on with here.
func cutShort(offsets []api.Offset) []string {
	var out []string
	for _, o := range offsets {
		if o.Offset["snapshot"] != nil && o.Offset["snapshot_completed"] != true {
			out = append(out, "its snapshot is not finished: it starts again here")
		}
		if o.Offset["incremental_snapshot_primary_key"] != nil {
			out = append(out, "an incremental snapshot is running: the move ends it; request it again with millrace connector snapshot")
		}
	}
	return out
}

// debeziumClasses is what the classes of Debezium's connectors begin with, and moves are those of its sources whose offsets can be taken over and handed back.
const debeziumClasses = "io.debezium."

var moves = []string{"io.debezium.connector.mysql.MySqlConnector", "io.debezium.connector.mariadb.MariaDbConnector", "io.debezium.connector.postgresql.PostgresConnector"}

// debezium is what Debezium's connectors for MySQL and MariaDB read of an offset. Others of our keys are lists and objects, which Kafka Connect refuses.
var debezium = []string{"server_id", "gtids", "file", "pos", "event", "row", "ts_sec", "snapshot_completed"}

// forDebezium makes offsets of ours those of Debezium's connectors.
func forDebezium(offsets []api.Offset) ([]api.Offset, error) {
	out := make([]api.Offset, 0, len(offsets))
	for _, o := range offsets {
		for key, what := range map[string]string{
			"snapshot_tables": "its first snapshot", "snapshot_through": "its first snapshot",
			"snapshot_requested": "a requested snapshot of tables",
			"xa_prepared":        "a prepared XA transaction without a decision",
		} {
			if o.Offset[key] != nil {
				return nil, fault.New(fault.Conflict, "%s is not finished, and Debezium cannot continue it (%s of its offset): wait until it ends", what, key)
			}
		}
		if o.Offset["snapshot"] != nil {
			return nil, fault.New(fault.Conflict, "its first snapshot is not finished, and Debezium cannot continue it: wait until it ends")
		}
		var to map[string]any
		switch {
		case number(o.Offset["lsn_commit"]) > 0:
			to = postgresOffset(o.Offset)
		case text(o.Offset["file"]) != "":
			to = mysqlOffset(o.Offset)
		default:
			return nil, fault.New(fault.Conflict, "its offset has no log position yet: %v", o.Offset)
		}
		out = append(out, api.Offset{Partition: o.Partition, Offset: to})
	}
	return out, nil
}

func mysqlOffset(ours map[string]any) map[string]any {
	to := map[string]any{}
	for _, k := range debezium {
		if v, ok := ours[k]; ok {
			to[k] = v
		}
	}
	if to["event"] == nil || to["event"] == 0.0 { // within a compressed transaction Debezium does not count; it begins it again
		delete(to, "event")
		delete(to, "row")
	}
	return to
}

// postgresOffset of an offset that is still as Debezium left it is that one. Any other leads to what comes behind the last transaction that was delivered whole. Debezium looks for the change that it had last, and goes on
// behind it; where the log does not have that, it goes on with the first transaction that was committed later. Changes lie at multiples of 8, so
// one byte before the end of a commit there is none: the end itself can be where a change of another transaction lies.
func postgresOffset(ours map[string]any) map[string]any {
	if ours["system_id"] == nil {
		return ours
	}
	end := number(ours["lsn_commit"])
	to := map[string]any{"lsn_commit": end, "lsn": end - 1, "lsn_proc": end - 1, "messageType": "COMMIT", "ts_usec": number(ours["ts_usec"])}
	if xid := number(ours["txId"]); xid > 0 {
		to["txId"] = xid
	}
	return to
}

// withinTransaction says that an offset of ours lies where Debezium's connector for PostgreSQL can't go on without losing or repeating something: rows
// of one COPY share a place, and it does not count them.
func withinTransaction(offsets []api.Offset) bool {
	return slices.ContainsFunc(offsets, func(o api.Offset) bool { return o.Offset["millrace_txn"] != nil })
}

// replacing are the offsets to write so that those wanted are all there are.
func replacing(wanted, present []api.Offset) []api.Offset {
	out := append([]api.Offset{}, wanted...)
	named := map[string]bool{}
	for _, o := range wanted {
		named[fmt.Sprint(o.Partition)] = true
	}
	for _, o := range present {
		if !named[fmt.Sprint(o.Partition)] {
			out = append(out, api.Offset{Partition: o.Partition})
		}
	}
	return out
}
