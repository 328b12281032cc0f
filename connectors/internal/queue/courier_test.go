package queue

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/record"
)

// A message's first letter is its topic. The server rejects messages with an exclamation mark.
func TestCourier(t *testing.T) {
	for given, want := range map[string]string{
		"a1 a2 a3 b1 a4 b2": "a1 a2+a3 b1 a4+b2",
		"a1 b! b2 a2":       "a1 b!",
		"a1 a2 a3! a4":      "a1 a2 a3!",
		"a1 a2 a! a4":       "a1 a2+a!+a4 a2 a!",
	} {
		var list []*Label
		for i, text := range strings.Fields(given) {
			list = append(list, NewLabel(&record.Record{Topic: text[:1]}, text, []byte(text)))
			list[i].Index = i
		}
		isBad := func(l *Label) bool { return strings.HasSuffix(l.Address, "!") }
		c := NewCourier[*Label](connectors.TaskContext{Config: map[string]string{"stream.events": "true"}}, 10)
		var sent []string
		err := c.Send(list, func(part []*Label) error {
			sent = append(sent, strings.Join(strings.Fields(given)[part[0].Index:][:len(part)], "+"))
			if slices.ContainsFunc(part, isBad) {
				return &RejectedError{Err: errors.New("no")}
			}
			return nil
		})
		if got := strings.Join(sent, " "); got != want {
			t.Errorf("%s: sent %s, want %s", given, got, want)
		}
		bad, blamed := slices.IndexFunc(list, isBad), connectors.Blamed(err)
		isExact := len(blamed) == 1 && blamed[0].Index == bad && c.Accepted(bad-1) && !c.Accepted(bad+1)
		if isExact != (bad >= 0) {
			t.Errorf("%s: %v", given, err)
		}
	}
}
