package postgrescdc

import (
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"strconv"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

// position is the stored offset, typed. lsn_commit, lsn, lsn_proc, txId and ts_usec have Debezium's meaning.
type position struct {
	// at is the end of the last transaction that was delivered whole, or a place behind it with nothing in between.
	at lsn
	// txn is the commit record of the transaction in progress; change and count say what of it was delivered: all changes before that LSN,
	// and so many of those at it. An offset of Debezium's knows its xid only (foreign), and what kind of message was the last.
	txn     lsn
	change  lsn
	count   int64
	xid     uint32
	foreign bool
	message string
	timeUS  int64
	// last is the end of the last transaction that anything was delivered of, also by a snapshot: at may be behind it.
	last lsn
	// commit and serverStart tell whether the server was restored.
	commit      commitMark
	serverStart string
	// revision is that of knownTables.
	revision uint64
	// gap means that the position replaces one whose log is lost. It is not stored.
	gap bool
	identity
	snapshot.Stored
}

func (p *position) encode() map[string]any {
	num := func(l lsn) json.Number { return json.Number(strconv.FormatUint(uint64(l), 10)) }
	out := map[string]any{"lsn_commit": num(p.at), "lsn": num(p.at), "lsn_proc": num(p.at), "ts_usec": num(lsn(p.timeUS)), "system_id": p.system}
	if p.timeline != 0 {
		out["timeline"], out["millrace_last"] = float64(p.timeline), num(p.last)
	}
	if p.serverStart != "" {
		out["server_start"], out["last_commit"] = p.serverStart, num(p.commit.at)
		out["last_commit_usec"] = json.Number(strconv.FormatInt(p.commit.timeUS, 10))
	}
	if p.revision != 0 {
		out["tables_revision"] = num(lsn(p.revision))
	}
	if p.xid != 0 {
		out["txId"] = float64(p.xid)
	}
	switch {
	case p.foreign: // it stays what it was until the transaction has come
		out["lsn"], out["lsn_proc"], out["lsn_events_processed"] = num(p.change), num(p.change), float64(p.count)
		if delete(out, "system_id"); p.message != "" {
			out["messageType"] = p.message
		}
	case p.txn != 0:
		out["lsn"], out["lsn_proc"], out["lsn_events_processed"], out["millrace_txn"] = num(p.change), num(p.change), float64(p.count), num(p.txn)
	}
	p.Encode(out)
	return out
}

// literal is what literalOf writes.
var literal = regexp.MustCompile(`^'(?:[^']|'')*'$`)

// number reads a number of a stored offset; ok is false where it is missing.
func number(m map[string]any, key string) (n uint64, ok bool, err error) {
	switch v := m[key].(type) {
	case nil:
		return 0, false, nil
	case float64:
		return uint64(v), true, nil
	case int64:
		return uint64(v), true, nil
	case int:
		return uint64(v), true, nil
	case json.Number:
		if n, err = strconv.ParseUint(v.String(), 10, 64); err != nil {
			return 0, false, fmt.Errorf("stored offset: %s is %v", key, v)
		}
		return n, true, nil
	default:
		return 0, false, fmt.Errorf("stored offset: %s is %v, not a number", key, v)
	}
}

func decodePosition(m map[string]any) (*position, error) {
	stored, err := snapshot.Decode(m, literal)
	if err != nil {
		return nil, err
	}
	p := &position{Stored: stored}
	var errs []error
	num := func(key string) (uint64, bool) {
		n, ok, err := number(m, key)
		errs = append(errs, err)
		return n, ok
	}
	str := func(key string) string { s, _ := m[key].(string); return s }
	commit, committed := num("lsn_commit")
	change, changed := num("lsn")
	processed, _ := num("lsn_proc")
	count, counted := num("lsn_events_processed")
	txn, inTxn := num("millrace_txn")
	xid, _ := num("txId")
	us, _ := num("ts_usec")
	timeline, _ := num("timeline")
	p.revision, _ = num("tables_revision")
	commitAt, _ := num("last_commit")
	commitUS, _ := num("last_commit_usec")
	p.commit = commitMark{lsn(commitAt), int64(commitUS)}
	p.serverStart = str("server_start")
	last, ok := num("millrace_last")
	if !ok { // of Debezium's, and before it was noted
		last = max(commit, change)
	}
	p.at, p.xid, p.timeUS, p.last, p.identity = lsn(commit), uint32(xid), int64(us), lsn(last), identity{str("system_id"), uint32(timeline)}
	_, ours := m["system_id"]
	switch {
	case !committed && !changed:
		return nil, fmt.Errorf("stored offset has neither lsn_commit nor lsn: %v", m)
	case inTxn:
		p.txn, p.change, p.count = lsn(txn), lsn(change), int64(count)
	case ours:
	case !committed: // Debezium before its first commit: a snapshot's place
		p.at = lsn(change)
	case processed == change && xid != 0: // Debezium within a transaction, or at its end: the next transaction's xid tells
		p.foreign, p.change, p.count, p.message = true, lsn(change), int64(count), str("messageType")
		if !counted {
			p.count = 1 // rows of a COPY share an LSN: rather some of them twice than one not at all
		}
	}
	if done, _ := m["last_snapshot_record"].(bool); done {
		p.Active = false
	}
	return p, errors.Join(errs...)
}

// checkOffset implements connectors.Plugin's CheckOffset: what a task could not go on from is not stored.
func checkOffset(config map[string]string, o connectors.Offset) error {
	if _, ok := o.Partition["note"].(string); ok && len(o.Partition) == 1 {
		return nil
	}
	if server, ok := o.Partition["server"].(string); !ok || server != config[keyPrefix] || len(o.Partition) != 1 {
		return fmt.Errorf(`the partition must be {"server":%q}, with the value of %s`, config[keyPrefix], keyPrefix)
	}
	if o.Position == nil {
		return nil
	}
	_, err := decodePosition(o.Position)
	return err
}
