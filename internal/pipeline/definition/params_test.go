package definition

import (
	"strings"
	"testing"
)

func TestTargetAmongTheHostsOfItsSource(t *testing.T) {
	t.Parallel()
	_, err := ParseFile([]byte(edited("mysql", "postgres", "dw/warehouse", "standby,db:5432/shop")))
	if err == nil || !strings.Contains(err.Error(), "overwrite their originals") {
		t.Errorf("got %v", err)
	}
}
