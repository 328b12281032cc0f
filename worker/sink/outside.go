package sink

import (
	"context"

	"github.com/millrace/millrace/worker/runner"
)

// outsideEvery is runner.OutsideEvery. Tests shorten it.
var outsideEvery = runner.OutsideEvery

// changedOutside forgets what the task has stored where the group has something else, so that the next commit stores
// it again, and returns the differences.
func (k *offsetKeeper) changedOutside(ctx context.Context) ([]string, error) {
	k.storing.Lock()
	defer k.storing.Unlock()
	now, err := k.admin.GroupCommitted(ctx, k.Settings.Group)
	if err != nil {
		return nil, err
	}
	return runner.ChangedOutside(k.stored, now), nil
}
