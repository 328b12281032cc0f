package failed

import (
	"strconv"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestStoreIsBounded(t *testing.T) {
	var s Store
	for i := range inputsMax + 5 {
		for range 2 { // a retry replaces the input
			s.Add(api.FailedInput{Connector: "a", Key: strconv.Itoa(i)})
		}
	}
	if got := s.Of("a"); len(got) != inputsMax || got[0].Key != "5" {
		t.Fatalf("it has %d inputs, from %s on", len(got), got[0].Key)
	}
	s.Add(api.FailedInput{Connector: "b", Request: make([]byte, bytesMax+1)})
	s.Add(api.FailedInput{Connector: "c", Request: make([]byte, bytesMax)})
	if a, b, c := len(s.Of("a")), len(s.Of("b")), len(s.Of("c")); a != 0 || b != 0 || c != 1 {
		t.Errorf("the connectors have %d, %d and %d inputs", a, b, c)
	}
}
