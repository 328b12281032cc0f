package definition

// The values of on_error.
const (
	SuspendTable = "suspend-table"
	SuspendRow   = "suspend-row"
)

// SuspendsRow reports whether a value of on_error lets the other rows of a failed row's table continue.
func SuspendsRow(onError string) bool { return onError == SuspendRow }

func checkOnError(path, value string) error {
	return CheckChoice(path+".on_error", value, SuspendTable, SuspendRow)
}
