package tables

import (
	"crypto/sha256"
	"encoding/hex"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
)

// Copy links a source's table to its target. Sinks store it as JSON.
type Copy struct {
	// Connector and ID identify the source's table. Source is its present name, as schema.name.
	Connector string `json:"connector"`
	ID        string `json:"id"`
	Source    string `json:"source"`
	Target    string `json:"target"`
	// Dropped is set if the source has dropped the table, and the target has stayed.
	Dropped bool `json:"dropped,omitempty"`
}

// CopyOf returns the copy that an event asks for. A table without an ID is identified by its name.
func CopyOf(e *connectors.TableEvent, target string) Copy {
	c := Copy{Connector: e.Connector, ID: e.Origin + " " + e.Name, Source: e.Name, Target: target}
	if e.Definition != nil && e.Definition.ID != "" {
		c.ID = e.Definition.ID
	}
	return c
}

// Same reports whether both are copies of one source table.
func (c Copy) Same(o Copy) bool { return c.Connector == o.Connector && c.ID == o.ID }

// TableChanges give a described table its target. A sink applies them in the order of the fields, and stores the
// changed Copy after each. A rename is done if only its new name exists.
type TableChanges struct {
	// SetAside is the copy that has the target now, or nil. The sink renames its table to an AsideName. It must not
	// drop the table: in a swap, a later event gives it its new name.
	SetAside *Copy
	// RenameFrom is the table's former target, which gets the new name, or "".
	RenameFrom string
	// Unfilled is set if the table's rows stay in its former target. The new one lacks them until a reload.
	Unfilled bool
}

// PlanTable decides by table IDs how a table gets the target of want. known must contain the table's own copy, if
// any, and all copies in its former and new target. It returns a *TableError if another table needs the target too.
func PlanTable(known []Copy, want Copy, f Following) (TableChanges, error) {
	var changes TableChanges
	former, merged := "", false
	for i, c := range known {
		switch {
		case c.Same(want):
			former = c.Target
		case c.Target != want.Target:
		case f.Merge:
			merged = true
		case c.Dropped || c.Connector == want.Connector && c.Source == want.Source:
			changes.SetAside = &known[i]
		default:
			return TableChanges{}, Errorf(want.Target, "%s (connector %s) and %s (connector %s) would both be written "+
				"to %s: give each its own name with a route or with ${database}. If they are shards of one table, set %s "+
				"and %s=true", c.Source, c.Connector, want.Source, want.Connector, want.Target, ShardColumn, Merge)
		}
	}
	if former == "" || former == want.Target {
		return changes, nil
	}
	for _, c := range known {
		merged = merged || c.Target == former && !c.Same(want)
	}
	if changes.Unfilled = merged || !f.Rename; !changes.Unfilled {
		changes.RenameFrom = former
	}
	return changes, nil
}

// AsideName returns the name for a kept table or column whose own name is needed again. id tells apart the holders of
// one name. The result has at most 63 bytes.
func AsideName(name, id string) string { return withSuffix(name, "__old_"+digest(name+"\x00"+id), 63) }

// Shorten returns a name of at most bytesMax bytes. A longer name ends with its hash, so that names stay distinct.
func Shorten(name string, bytesMax int) string {
	if len(name) <= bytesMax {
		return name
	}
	return withSuffix(name, "_"+digest(name), bytesMax)
}

func digest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:4])
}

func withSuffix(name, suffix string, bytesMax int) string {
	end := min(len(name), bytesMax-len(suffix))
	for end > 0 && end < len(name) && !utf8.RuneStart(name[end]) {
		end--
	}
	return name[:end] + suffix
}
