package runner

import "testing"

func TestUsageCountsShadowsAndCanaries(t *testing.T) {
	t.Parallel()
	p := NewProgress()
	p.Usage.Is("f", "1")
	p.Usage.Called(Call{In: 1})
	p.Side.Shadow().Called(Call{In: 10, Failed: 10})
	for range 2 {
		canary := p.Side.NewCanary()
		canary.Is("f", "2")
		canary.Called(Call{In: 100})
	}
	all, own := p.Message().Function, p.Usage.Message()
	if all.RecordsIn != 211 || all.RecordErrors > 0 || own.RecordsIn != 1 {
		t.Errorf("the task has used %v, and its current version %v", all, own)
	}
}
