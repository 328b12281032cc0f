package queue

import (
	"context"
	"io"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors/configdef"
)

func TestValidateNamesURLOnce(t *testing.T) {
	t.Parallel()
	spec, config := Server{Schemes: map[string]bool{"q": false}}.Spec(), map[string]string{URL: "q://host:1", User: "u"}
	for key, err := range map[string]error{URL: io.EOF, User: ErrLogin} {
		got := Validate(t.Context(), spec, config, func(context.Context, configdef.Values) error { return err })
		if len(got) != 1 || got[0].Key != key || strings.Count(got[0].Message, config[URL]) != 1 {
			t.Errorf("%v became %+v", err, got)
		}
	}
}
