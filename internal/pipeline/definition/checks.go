package definition

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"time"

	"github.com/millrace/millrace/internal/api"
)

// With on_new: hold, the sources read only the approved tables and columns. So a new column cannot pass
// a mask that does not know it. The pipeline approves all that exists when it gets the setting.

const (
	OnNewHold = "hold"
)

func checkApproved(spec api.PipelineSpec) error {
	if spec.Approved != nil && spec.OnNew != OnNewHold {
		return invalid("approved", "the list needs on_new: hold")
	}
	for _, table := range slices.Sorted(maps.Keys(spec.Approved)) {
		path := "approved." + table
		if err := cmp.Or(checkPaused(path, table), each(path, spec.Approved[table], checkText)); err != nil {
			return err
		}
	}
	return CheckChoice("on_new", spec.OnNew, "copy", OnNewHold)
}

func checkConfirmCalls(calls int64) error {
	if calls < 0 {
		return invalid("confirm_calls", "the number cannot be negative")
	}
	return nil
}

var takeOverToken = regexp.MustCompile(`^t[0-9a-f]{10}(-[0-9a-f]{6})?$`)

func (t Target) checkTakeOver(path string) error {
	for _, token := range t.TakeOver {
		if !takeOverToken.MatchString(token) {
			return invalid(path+".take_over", "%q is no token; leave the setting out, and the plan names the tokens", token)
		}
	}
	return nil
}

const (
	// shortestRetention gives a sink the time to report a table that it has begun to hold back.
	shortestRetention = 10 * time.Second
)

func checkRetention(text string) error {
	if d, err := time.ParseDuration(text); text != "" && text != "off" && (err != nil || d < shortestRetention) {
		return invalid("retention", "write a duration of at least %v, such as 24h, or off", shortestRetention)
	}
	return nil
}
