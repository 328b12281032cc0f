package bundle

import (
	"strings"

	"github.com/millrace/millrace/internal/function/runtimes"
)

const (
	pythonPathKey = "function.env.PYTHONPATH"
	// These commands run the handler that follows them.
	pythonHandlerCommand = "python3 -m millrace.handler "
	nodeHandlerCommand   = "node " + sdkDir + "/dist/src/handler.js "
)

// RemoveSettings removes the settings that Build has returned from those of a version, and returns
// the Options.Handler of that build. It changes nothing if the version was not built.
func RemoveSettings(settings map[string]string) (handler string) {
	if !strings.HasPrefix(settings[runtimes.Key], "platform=") {
		return ""
	}
	for _, command := range []string{pythonHandlerCommand, nodeHandlerCommand} {
		if quoted, ok := strings.CutPrefix(settings[commandKey], command); ok {
			handler = strings.NewReplacer(`\\`, `\`, `\`, "").Replace(quoted)
		}
	}
	if settings[pythonPathKey] == packagesDir {
		delete(settings, pythonPathKey)
	}
	delete(settings, commandKey)
	delete(settings, runtimes.Key)
	return handler
}
