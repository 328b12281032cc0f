package login

import (
	"errors"
	"strings"
	"testing"
)

// A voucher is good for the request and the node that it was made for, and for nobody who does not have the key.
func TestVoucher(t *testing.T) {
	t.Parallel()
	key := []byte("0123456789abcdef0123456789abcdef")
	header := Voucher{
		User: "alice", Rights: Rights{{Role: Read}}, To: "n2:8083", Method: "GET",
		Target: TargetOf("/connectors?forward=true"),
	}.Sign(key)
	v, err := CheckVoucher(key, header, "GET", "/connectors?forward=true", "other:1", "n2:8083")
	if err != nil || v.User != "alice" || !v.Rights.Everywhere(SeeConfigs) {
		t.Fatalf("%+v, %v", v, err)
	}
	for what, err := range map[string]error{
		"another method": second(CheckVoucher(key, header, "DELETE", "/connectors?forward=true", "n2:8083")),
		"another path":   second(CheckVoucher(key, header, "GET", "/connectors/x", "n2:8083")),
		"another node":   second(CheckVoucher(key, header, "GET", "/connectors?forward=true", "n3:8083")),
		"another key":    second(CheckVoucher([]byte("x"), header, "GET", "/connectors?forward=true", "n2:8083")),
		"no key":         second(CheckVoucher(nil, Voucher{}.Sign(nil), "", "", "")),
		"changed": second(CheckVoucher(key, strings.Replace(header, ".", "A.", 1), "GET",
			"/connectors?forward=true", "n2:8083")),
		"no voucher": second(CheckVoucher(key, "x", "GET", "/connectors?forward=true", "n2:8083")),
	} {
		if !errors.Is(err, ErrVoucher) {
			t.Errorf("%s: %v", what, err)
		}
	}
}

func second(_ Voucher, err error) error { return err }
