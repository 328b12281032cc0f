package definition

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/pipeline/remask"
)

// The sources check protect behind their steps (I11). This file reads the setting, and refuses the
// definitions under which no row could pass, or a value could leave in another way.

// protected is an entry of protect.
type protected struct {
	// Tables is a pattern. path leads to a member of the column's JSON, and is empty for the whole value.
	Tables, Column string
	Path           []string
}

// ParseProtected reads TABLE.COLUMN, or TABLE.COLUMN/MEMBER/….
func ParseProtected(entry string) protected {
	var p protected
	p.Tables, p.Column = remask.SplitProtected(entry)
	if _, path, hasPath := strings.Cut(entry, "/"); hasPath {
		p.Path = strings.Split(path, "/")
	}
	return p
}

func checkProtected(path, entry string) error {
	p := ParseProtected(entry)
	if p.Tables == "" || p.Column == "" || strings.Contains(p.Column, "*") || slices.Contains(p.Path, "") {
		return invalid(path, "write one column in each entry, as TABLE.COLUMN, or TABLE.COLUMN/MEMBER for a member "+
			"of a document. Only TABLE can have *")
	}
	if err := checkText(path, entry); err != nil {
		return err
	}
	return CheckPattern(path, p.Tables)
}
