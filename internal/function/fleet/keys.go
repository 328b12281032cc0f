// Package fleet makes the decisions that spread a function over the workers: whether a worker has
// room, how tasks share the caps, and how many workers the demand needs.
//
// It is pure: it has no clock, goroutine or I/O. Package hosting runs the instances.
package fleet

import (
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"strings"

	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// These constants repeat those of the transform connector, which coordinators may not import.
const (
	InstancesMax     = "function.instances.max"
	CallsMax         = "function.calls.max"
	CallsPerSecond   = "function.calls.per.second"
	OrderBy          = "function.order.by"
	OnSlow           = "function.on.slow"
	Auto             = "auto"
	AutoInstancesMax = 256
)

// IsAuto reports whether the maximum is auto in the first of the settings that has one.
func IsAuto(settings ...map[string]string) bool {
	for _, s := range settings {
		if value, ok := s[InstancesMax]; ok {
			return strings.EqualFold(strings.TrimSpace(value), Auto)
		}
	}
	return false
}

// Proof returns the signature which shows that a member of the cluster has made a request.
func Proof(nodeKey []byte, r *clusterv1.VouchRequest) []byte {
	mac := hmac.New(sha256.New, nodeKey)
	fmt.Fprintf(mac, "instance %q %d %d %q %q", r.Unit.GetConnector(), r.Unit.GetTask(), r.Epoch, r.Digest, r.Host)
	return mac.Sum(nil)
}
