package health

import (
	"cmp"
	"regexp"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/shell"
)

// Advisor words the actions of one connector's findings as commands.
type Advisor struct {
	Connector string
	// Pipeline is the name of the connector's pipeline. It is empty for a plain connector.
	Pipeline string
}

// Fix returns the whole fix of a finding: its text and the command of its action.
func (a Advisor) Fix(f connectors.Finding) string {
	if f.Code == connectors.CodeReloadUnconfirmed {
		return "allow these calls with " + shell.Command("millrace pipeline confirm", a.Pipeline, f.Table)
	}
	if f.Code == connectors.CodeRepairUnconfirmed && f.Fix == "" && f.Action == "" {
		return "if the source is right, make the copy equal with " +
			shell.Command("millrace pipeline confirm", a.Pipeline, f.Table) + "; otherwise keep the rows with " +
			shell.Command("millrace pipeline keep", a.Pipeline, f.Table)
	}
	if a.Pipeline != "" {
		f.Fix = strings.ReplaceAll(cmp.Or(f.PipelineFix, f.Fix), connectors.ReloadCommand,
			shell.Command("millrace pipeline table reload", a.Pipeline, f.Table))
	}
	command, joint := "", "; then "
	switch f.Action {
	case connectors.ActionReload:
		command = a.reload(f)
	case connectors.ActionExclude:
		command, joint = a.exclude(f.Table), ", or "
	case connectors.ActionReset:
		command = a.reset()
	}
	if f.Fix == "" || command == "" {
		return f.Fix + command
	}
	return strings.TrimRight(f.Fix, ".;") + joint + command
}

// plainName matches the names that need no escapes in a snapshot's regular expression.
var plainName = regexp.MustCompile(`^[\w.]+$`)

func (a Advisor) reload(f connectors.Finding) string {
	switch {
	case a.Pipeline != "" && f.Table == "":
		return a.reset()
	case a.Pipeline != "":
		return "reload the table with " + shell.Command("millrace pipeline table reload", a.Pipeline, f.Table)
	}
	what, pattern := "the table", f.Table
	if f.Table == "" {
		what, pattern = "all tables", ".*"
	} else if !plainName.MatchString(f.Table) {
		pattern = regexp.QuoteMeta(f.Table)
	}
	return "reload " + what + " with " + shell.Command("millrace connector snapshot", cmp.Or(f.Source, "SOURCE"), pattern)
}

func (a Advisor) exclude(table string) string {
	if a.Pipeline == "" || table == "" {
		return "exclude the table in the source's config"
	}
	return "exclude the table with " + shell.Command("millrace pipeline table remove", a.Pipeline, table)
}

func (a Advisor) reset() string {
	if a.Pipeline != "" {
		return "reload all tables with " + shell.Command("millrace pipeline reload", a.Pipeline)
	}
	return "start from the beginning with " + a.command("connector stop") + " && " +
		a.command("connector offsets reset") + " && " + a.command("connector resume")
}

// Failure returns the fix of a failed task whose error has an action, which may be empty.
func (a Advisor) Failure(action connectors.Action) string {
	switch fix := a.Fix(connectors.Finding{Action: action}); {
	case fix != "":
		return "Prevent the cause, then " + fix
	case a.Pipeline != "":
		return "Fix the cause, then run " + shell.Command("millrace pipeline resume", a.Pipeline) +
			". If it lies in the pipeline's file, run millrace apply instead."
	}
	return "Fix the cause, then run " + a.command("connector restart --only-failed") + "; " +
		a.command("connector status") + " shows whether it restarts by itself."
}

// LogsCommand returns the command that shows the connector's log.
func (a Advisor) LogsCommand() string {
	if a.Pipeline != "" {
		return shell.Command("millrace pipeline logs", a.Pipeline)
	}
	return a.command("connector logs")
}

// command returns a command of millrace with the connector's name as its operand.
func (a Advisor) command(words string) string { return shell.Command("millrace "+words, a.Connector) }
