package shell

import "strings"

// A source does not know its pipeline, so its advice has a placeholder.
const (
	reloadCommand = "millrace pipeline table reload "
	anyPipeline   = "PIPELINE"
)

// ReloadCommand returns the command that reloads a table, for a source's advice. NamePipeline
// completes it.
func ReloadCommand(table string) string { return Command(reloadCommand+anyPipeline, table) }

// NamePipeline puts a pipeline's name into the results of ReloadCommand in a text.
func NamePipeline(text, pipeline string) string {
	return strings.ReplaceAll(text, reloadCommand+anyPipeline+" ", reloadCommand+Word(pipeline)+" ")
}
