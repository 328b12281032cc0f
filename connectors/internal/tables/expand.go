package tables

import "strings"

// Expand replaces placeholders that begin with $, given in pairs with their values. Its result is
// that of a strings.Replacer, which takes too long to build for each record.
func Expand(format string, pairs ...string) string {
	out := make([]byte, 0, 128)
	for {
		at := strings.IndexByte(format, '$')
		if at < 0 {
			return string(out) + format
		}
		out, format = append(out, format[:at]...), format[at:]
		placeholder, value := "$", "$"
		for i := 0; i < len(pairs); i += 2 {
			if strings.HasPrefix(format, pairs[i]) {
				placeholder, value = pairs[i], pairs[i+1]
				break
			}
		}
		out, format = append(out, value...), format[len(placeholder):]
	}
}
