package systest

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/millrace/millrace/internal/dev/testkit/fleet"
	"github.com/millrace/millrace/internal/dev/testkit/mailbox"
)

// The console alone brings a nightly CSV export to PostgreSQL, through a mask.
func TestConsoleFiles(t *testing.T) {
	t.Parallel()
	browsePipeline(t, &fleet.Fleet{}, []string{"ADMIN=any:one", "EXPORTS=" + t.TempDir()}, "test/pipeline-files.js")
}

// The console alone creates a pipeline to a new function, to mail and to files.
func TestConsoleTargets(t *testing.T) {
	t.Parallel()
	box, lake := mailbox.Start(t, false), t.TempDir()
	browsePipeline(t, &fleet.Fleet{}, []string{
		"ADMIN=any:one", "FUNCTION=" + mask, "LAKE=" + lake, "MAIL_CA=" + box.CA,
		"MAIL=smtp://" + mailbox.User + ":" + mailbox.Password + "@" + box.Addr,
	}, "test/pipeline-targets.js")
	mails := box.Mails()
	if len(mails) != 1 || mails[0].Subject != "Order 2: 100% paid & packed?" ||
		!slices.Equal(mails[0].To, []string{"sales+eu@example.com", "ops@example.com"}) {
		t.Errorf("got the mails %+v, want one about order 2 to both recipients", mails)
	}
	if files, err := filepath.Glob(lake + "/*/orders/*.csv"); len(files) == 0 {
		t.Errorf("the target has written no CSV file: %v", err)
	}
}

func TestConsoleTrace(t *testing.T) {
	t.Parallel()
	box := mailbox.Start(t, false)
	browsePipeline(t, &fleet.Fleet{}, []string{
		"ADMIN=any:one", "FUNCTION=" + mask, "LAKE=" + t.TempDir(), "MAIL_CA=" + box.CA,
		"MAIL=smtp://" + mailbox.User + ":" + mailbox.Password + "@" + box.Addr,
	}, "test/pipeline-trace.js")
}
