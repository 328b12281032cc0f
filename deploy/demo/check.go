package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/dev/testkit/shop"
)

// rows maps the name of each row, such as "orders 7", to its content as text.
type rows map[string]string

// event is a change of an order, as a target has received it.
type event struct {
	order, seq uint64
	deleted    bool
	// message is the whole entry or request.
	message string
}

// checkCopy returns the rows of the copy, or an error if they differ from the shop's masked rows.
func checkCopy(ctx context.Context, s source) (rows, error) {
	want, got, err := s.readRows(ctx)
	if err != nil {
		return nil, err
	}
	return got, checkEqual("the copy", want, got)
}

// checkEvents checks that a target has each change numbered above after: once, in order and masked.
func checkEvents(target string, history map[uint64][]shop.Made, after uint64, events []event) error {
	want, got := rows{}, rows{}
	for id, changes := range history {
		for _, change := range changes {
			if change.At > after {
				want.appendEvent(event{order: id, seq: change.Seq, deleted: change.Op == shop.Delete})
			}
		}
	}
	for _, e := range events {
		if strings.Contains(e.message, "@example.com") || strings.Contains(e.message, "+49 ") {
			return fmt.Errorf("NOT masked: %s got %s", target, e.message)
		}
		got.appendEvent(e)
	}
	return checkEqual(target, want, got)
}

func (r rows) appendEvent(e event) {
	text := fmt.Sprintf("[change %d]", e.seq)
	if e.deleted {
		text = "[delete]"
	}
	r[fmt.Sprint("orders ", e.order)] += text
}

// checkEqual returns an error with the first missing, extra and changed rows, if there are any.
func checkEqual(target string, want, got rows) error {
	var found []string
	for name, text := range want {
		if got[name] != text {
			found = append(found, fmt.Sprintf("%s is %s, expected %s", name, cmp.Or(got[name], "missing"), text))
		}
	}
	for name := range got {
		if want[name] == "" {
			found = append(found, name+" is extra")
		}
	}
	if len(found) == 0 {
		return nil
	}
	slices.Sort(found)
	first := strings.Join(found[:min(len(found), 5)], "\n  ")
	return fmt.Errorf("NOT equal: %s differs from the shop in %d rows:\n  %s", target, len(found), first)
}

func readAuditLog(dir string) (events []event, err error) {
	err = readLines(dir, func(line []byte) error {
		var entry struct {
			Value struct {
				Type string
				Data []struct {
					ID, Seq uint64 `json:",string"`
				}
			}
		}
		err := json.Unmarshal(line, &entry)
		for _, row := range entry.Value.Data {
			events = append(events, event{row.ID, row.Seq, entry.Value.Type == "DELETE", string(line)})
		}
		return err
	})
	return events, err
}

// readLines calls visit for each line of the .jsonl files below dir, in the order of their names.
func readLines(dir string, visit func(line []byte) error) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		finished := strings.TrimSuffix(path, ".part") // A file target renames its open file at any time.
		if err != nil || filepath.Ext(finished) != ".jsonl" {
			return err
		}
		text, err := os.ReadFile(path)
		if os.IsNotExist(err) {
			text, err = os.ReadFile(finished)
		}
		if err != nil {
			return err
		}
		for line := range bytes.Lines(text) {
			if err := visit(line); err != nil {
				return fmt.Errorf("read %s: %w", path, err)
			}
		}
		return nil
	})
}
