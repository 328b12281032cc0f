package tables

import (
	"crypto/sha256"
	"encoding/hex"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
)

// IDOf identifies an event's table among those of its source. A table without an ID has its name.
func IDOf(e *connectors.TableEvent) string {
	if e.Definition != nil && e.Definition.ID != "" {
		return e.Definition.ID
	}
	return e.Origin + " " + e.Name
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
