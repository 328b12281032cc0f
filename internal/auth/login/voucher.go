package login

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// VoucherHeader carries a Voucher from node to node.
const VoucherHeader = "Millrace-Voucher"

// Voucher is what a node says of the user on whose behalf it asks another one. The user's login stays where it came
// in: a node that takes a voucher learns nothing that another one would take.
type Voucher struct {
	User   string `json:"user"`
	Rights Rights `json:"rights,omitempty"`
	// To is the address (host:port) that the request goes to, and Method and Target (see TargetOf) what it asks for: it is
	// good for nothing else.
	To     string `json:"to"`
	Method string `json:"method"`
	Target string `json:"target"`
	AtMS   int64  `json:"at"`
	// Node is the one that the user asked, from Address.
	Node    string `json:"node,omitempty"`
	Address string `json:"address,omitempty"`
}

// TargetOf stands for a request's URI, which may be too long for a second place in the request's header.
func TargetOf(uri string) string {
	digest := sha256.Sum256([]byte(uri))
	return base64.RawURLEncoding.EncodeToString(digest[:])
}

// voucherFor is how far two nodes' clocks may differ.
const voucherFor = 5 * time.Minute

// Sign returns the header's value.
func (v Voucher) Sign(key []byte) string {
	v.AtMS = time.Now().UnixMilli()
	return Seal(key, v)
}

// Seal returns v as signed JSON. It does not encrypt.
func Seal(key []byte, v any) string {
	b, _ := json.Marshal(v) // strings and numbers can always be
	return base64.RawURLEncoding.EncodeToString(b) + "." + base64.RawURLEncoding.EncodeToString(sum(key, b))
}

// Unseal decodes a result of Seal into v, and reports whether its signature is valid.
func Unseal(key []byte, sealed string, v any) bool {
	body, signature, _ := strings.Cut(sealed, ".")
	b, bodyErr := base64.RawURLEncoding.DecodeString(body)
	s, err := base64.RawURLEncoding.DecodeString(signature)
	return err == nil && bodyErr == nil && len(key) > 0 && hmac.Equal(s, sum(key, b)) && json.Unmarshal(b, v) == nil
}

func sum(key, b []byte) []byte {
	h := hmac.New(sha256.New, key)
	h.Write(b)
	return h.Sum(nil)
}

// ErrVoucher: what says to be another node's word is not, or not for this request.
var ErrVoucher = errors.New("the request does not have a valid signature of this cluster's nodes")

// CheckVoucher reads the header's value for a request that came to a node with one of these addresses.
func CheckVoucher(key []byte, header, method, uri string, to ...string) (Voucher, error) {
	var v Voucher
	if !Unseal(key, header, &v) {
		return Voucher{}, ErrVoucher
	}
	if v.Method != method || v.Target != TargetOf(uri) || !slices.Contains(to, v.To) {
		return Voucher{}, fmt.Errorf("%w: the signature is for another request, to %s", ErrVoucher, v.To)
	}
	if age := time.Since(time.UnixMilli(v.AtMS)).Abs(); age > voucherFor {
		return Voucher{}, fmt.Errorf("%w: the nodes' clocks differ by %v", ErrVoucher, age.Round(time.Second))
	}
	return v, nil
}
