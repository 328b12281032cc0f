package oraclecdc

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// position is the place of a task. Numbers are text in the stored offset: an SCN can have more digits than JSON's numbers keep.
type position struct {
	// scn is where the log is read from: no transaction that is not delivered has begun before it.
	scn uint64
	// commit is the SCN of the last commit that was delivered, and done are the transactions that committed at it; all: each that did.
	commit uint64
	done   []string
	all    bool
	// part is a transaction of which the first rows were delivered.
	part string
	rows int64
	// snapshot is set while the rows of the tables are read, as of commit.
	snapshot bool
	// tables are those that were read; of table the rows up to the key after.
	tables []string
	table  string
	after  []string
}

// delivered reports whether a transaction's changes were delivered, all of them.
func (p *position) delivered(id string, commit uint64) bool {
	return commit < p.commit || commit == p.commit && (p.all || slices.Contains(p.done, id))
}

// finish notes that a transaction was delivered.
func (p *position) finish(id string, commit uint64) {
	if commit != p.commit {
		p.done = nil
	}
	// A new slice: offsets that were handed out hold the old one.
	p.commit, p.done, p.all, p.part, p.rows = commit, append(slices.Clone(p.done), id), false, "", 0
}

func (p *position) encode() map[string]any {
	out := map[string]any{"scn": strconv.FormatUint(p.scn, 10), "commit_scn": strconv.FormatUint(p.commit, 10)}
	if len(p.done) > 0 {
		out["transactions"] = strings.Join(p.done, ",")
	}
	if p.all {
		out["transactions"] = "all"
	}
	if p.part != "" {
		out["transaction"], out["rows"] = p.part, strconv.FormatInt(p.rows, 10)
	}
	if p.snapshot {
		out["snapshot"] = true
		out["tables"] = jsonOf(p.tables)
		if len(p.after) > 0 {
			out["table"], out["after"] = p.table, jsonOf(p.after)
		}
	}
	return out
}

func jsonOf(list []string) string {
	b, _ := json.Marshal(append([]string{}, list...))
	return string(b)
}

func decodePosition(m map[string]any) (*position, error) {
	p := &position{}
	text := func(key string) string { s, _ := m[key].(string); return s }
	var errs [3]error
	p.scn, errs[0] = strconv.ParseUint(text("scn"), 10, 64)
	p.commit, errs[1] = strconv.ParseUint(text("commit_scn"), 10, 64)
	if p.part = text("transaction"); p.part != "" {
		p.rows, errs[2] = strconv.ParseInt(text("rows"), 10, 64)
	}
	if err := errors.Join(errs[:]...); err != nil {
		return nil, fmt.Errorf("the stored offset does not have this source's form: scn and commit_scn must be numbers in text form: %w", err)
	}
	switch done := text("transactions"); done {
	case "":
	case "all":
		p.all = true
	default:
		p.done = strings.Split(done, ",")
	}
	if p.snapshot, _ = m["snapshot"].(bool); p.snapshot {
		if err := json.Unmarshal([]byte(text("tables")), &p.tables); err != nil {
			return nil, fmt.Errorf("the stored offset has invalid tables: %w", err)
		}
		p.table = text("table")
		if after := text("after"); after != "" {
			if err := json.Unmarshal([]byte(after), &p.after); err != nil {
				return nil, fmt.Errorf("the stored offset has an invalid position in its table: %w", err)
			}
		}
	}
	return p, nil
}
