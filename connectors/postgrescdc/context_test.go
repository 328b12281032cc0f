package postgrescdc

import (
	"bytes"
	"testing"
)

func FuzzLogicalMessage(f *testing.F) {
	f.Add([]byte("\x01\x00\x00\x00\x00\x00\x00\x00\x10audit\x00\x00\x00\x00\x02{}"))
	f.Add([]byte("\x01\x00\x00\x00\x00\x00\x00\x00\x10audit\x00\xff\xff\xff\xff{}"))
	f.Fuzz(func(t *testing.T, body []byte) {
		const fixedBytes = 14
		m, err := parseLogical(body)
		if err == nil && (!bytes.HasSuffix(body, m.content) || fixedBytes+len(m.prefix)+len(m.content) != len(body)) {
			t.Fatalf("%q became %+v", body, m)
		}
	})
}
