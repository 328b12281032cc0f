package connect

import (
	"log/slog"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/proto/connector/codec"
	connectorv1 "github.com/millrace/millrace/proto/connector/v1"
)

func TestErrorsOfProgramsKeepMentions(t *testing.T) {
	advice := configdef.Phrasef("set %s", configdef.Ref("a.b"))
	sent := codec.MentionsMessage(advice.Mentions)
	refusal, err := status.New(codes.Unknown, advice.Text).WithDetails(sent)
	if err != nil {
		t.Fatal(err)
	}
	failed := &connectorv1.Failure{Message: advice.Text, Retriable: true, Mentions: sent}
	for _, err := range []error{plain(refusal.Err()), failure(failed, slog.New(slog.DiscardHandler))} {
		if err.Error() != advice.Text || configdef.MentionsOf(err) != advice.Mentions {
			t.Errorf("got %q with %v", err, configdef.MentionsOf(err))
		}
	}
}
