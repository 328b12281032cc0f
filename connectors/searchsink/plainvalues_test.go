package searchsink

import (
	"bytes"
	"encoding/json"
	"testing"
	"unicode/utf8"
)

var plainCases = map[string]string{
	`{"$date":{"$numberLong":"-1"}}`:                    `"1969-12-31T23:59:59.999Z"`,
	`{"$date":{"$numberLong":"253402300800000"}}`:       `"253402300800000"`,
	`[{"$numberDecimal":"9.50"},{"$numberLong":"7"}]`:   `[9.50,7]`,
	`[{"$numberDecimal":"-0"},{"$numberDouble":"NaN"}]`: `[0.0,null]`,
	`{"$numberDecimal":"-1E+400"}`:                      `-1.7976931348623157e+308`,
	`{"$numberDecimal":"0x1p2"}`:                        `{"$numberDecimal":"0x1p2"}`,
	`{"$oid":"a","b":1}`:                                `{"$oid":"a","b":1}`,
}

func TestPlainValues(t *testing.T) {
	for given, want := range plainCases {
		var got source
		plain, _ := toPlain("doc", []byte(`{"v":`+given+`}`))
		if err := json.Unmarshal(plain, &got); err != nil || string(got["v"]) != want {
			t.Errorf("%s becomes %s, want %s: %v", given, got["v"], want, err)
		}
	}
}

func TestChangedMemberIsNotHidden(t *testing.T) {
	plain, _ := toPlain("doc", []byte(`{"v":{"$numberLong":"7"}}`))
	changed := bytes.Replace(plain, []byte(`"v":7`), []byte(`"v":8`), 1)
	if got := originalOf(changed); !bytes.Equal(got, changed) {
		t.Errorf("%s reads as %s", changed, got)
	}
}

func FuzzPlainValues(f *testing.F) {
	for given := range plainCases {
		f.Add([]byte(given))
		f.Add([]byte(`{"v":` + given + `}`))
	}
	f.Fuzz(func(t *testing.T, given []byte) {
		if !json.Valid(given) || !utf8.Valid(given) || bytes.Contains(given, []byte(originalMember)) {
			return
		}
		plain, _ := toPlain("doc", given)
		if again, _ := toPlain("doc", plain); !bytes.Equal(originalOf(plain), given) || !bytes.Equal(again, plain) {
			t.Errorf("%s becomes %s, and then %s", given, plain, again)
		}
	})
}
