package derive

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/internal/function/exprcolumns"
	"github.com/millrace/millrace/internal/verify"
)

// footprint describes the use that row mappings make of a row. They pass all other columns on
// unchanged, or drop the whole row.
type footprint struct {
	// reads are the columns that the results depend on. writes may be set, added or removed.
	reads, writes []string
	// masks has the written columns that get a constant or their own hash. Unless computes is set,
	// the mappings remove all other written columns, and keep each row.
	masks    map[string]verify.Mask
	computes bool
}

// add extends the footprint by a later row mapping. It returns false if the named columns of a row
// do not determine the result. The caller must then discard the footprint.
func (f *footprint) add(text string) bool {
	u := exprcolumns.Analyze(text)
	buildsRow := u.BuildsRow && !u.BuildsOnlyFromColumn // an input is never an object
	if buildsRow || u.UsesAll || !u.Stable || u.Uses("key", "op", "value") {
		return false
	}
	f.reads = append(f.reads, u.Read...)
	f.computes = f.computes || u.Branches || u.Drops
	for _, edit := range u.Edits {
		f.addWrite(edit.Column)
		isMask := edit.IsOwnHash || edit.IsConstant && !strings.Contains(edit.Constant, "\x00")
		switch {
		case edit.Function == "without":
		case edit.Function == "rename":
			f.addWrite(edit.NewName)
			f.reads, f.computes = append(f.reads, edit.Column), true
		case edit.Function == "change" && isMask:
			if f.masks == nil {
				f.masks = map[string]verify.Mask{}
			}
			f.masks[edit.Column] = verify.Mask{Text: edit.Constant, Hash: edit.IsOwnHash}
		default:
			f.computes = true
		}
	}
	return true
}

func (f *footprint) addWrite(name string) {
	if slices.Contains(f.writes, name) {
		f.computes = true
	} else {
		f.writes = append(f.writes, name)
	}
}
