package contracts

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
)

// placeholders matches Placeholder and the results of KeyPlaceholder.
var placeholders = regexp.MustCompile(`\(protected(:[0-9a-f]{12})?\)`)

// KeyPlaceholder returns the text that replaces the hidden values in a change.Row.KeyLabel. It tells
// rows apart, and reveals nothing without the pipeline's secret. It hashes the whole key, so two rows
// do not show that they share a value.
func KeyPlaceholder(secret, label string) string {
	if secret == "" { // anyone could test a guess
		return Placeholder
	}
	mac := hmac.New(sha256.New, []byte("key label "+secret))
	mac.Write([]byte(label))
	return fmt.Sprintf("(protected:%.6x)", mac.Sum(nil))
}

// KeyHider removes protected values from the labels of rows (I11).
type KeyHider struct {
	Protections []Protection
	// Secret is that of the pipeline's parked changes.
	Secret string
	// HideText finds the values that have reached a column which is not protected.
	HideText func(string) string
}

// Hide returns a change.Row.KeyLabel of a schema.table with KeyPlaceholder for each protected column.
// It leaves its own results unchanged.
func (h *KeyHider) Hide(table, label string) string {
	var parts []string
	for rest := label; rest != ""; {
		name, isProtected := h.firstColumn(table, rest)
		value := firstValue(rest[len(name):])
		rest = strings.TrimPrefix(rest[len(name)+len(value):], ", ")
		isPlaceholder := value != "" && placeholders.FindString(value) == value
		if !isPlaceholder && (isProtected || h.HideText(value) != value) {
			value = KeyPlaceholder(h.Secret, label)
		}
		parts = append(parts, name+value)
	}
	return strings.Join(parts, ", ")
}

// firstColumn returns the name that begins a label, with its equals sign.
func (h *KeyHider) firstColumn(table, label string) (name string, isProtected bool) {
	for _, p := range h.Protections {
		if strings.HasPrefix(label, p.Column+"=") && p.tables.MatchString(table) {
			return p.Column + "=", true
		}
	}
	return label[:strings.IndexByte(label, '=')+1], false
}

// firstValue returns a label's text up to the next column. The commas of values are escaped.
func firstValue(text string) string {
	for at := 0; at < len(text); at++ {
		if text[at] == '\\' {
			at++
		} else if strings.HasPrefix(text[at:], ", ") {
			return text[:at]
		}
	}
	return text
}
