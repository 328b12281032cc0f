package definition

import "regexp"

var objectName = regexp.MustCompile(`^millrace_[a-z0-9_]+_[0-9a-f]{8}$`)

// IsObjectName reports whether a name has the form that a pipeline gives the slots of its sources.
func IsObjectName(name string) bool { return objectName.MatchString(name) }
