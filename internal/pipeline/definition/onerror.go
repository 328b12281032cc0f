package definition

// The values of on_error.
const (
	suspendTable = "suspend-table"
	suspendRow   = "suspend-row"
)

// releasedOnError has the former names of the values. Files and stored pipelines still have them.
var releasedOnError = map[string]string{"wait": suspendTable, "park": suspendRow}

// SuspendsRow reports whether a value of on_error lets the other rows of a failed row's table continue.
func SuspendsRow(onError string) bool {
	return onError == suspendRow || releasedOnError[onError] == suspendRow
}

func checkOnError(path, value string) error {
	if releasedOnError[value] != "" {
		return nil
	}
	return CheckChoice(path+".on_error", value, suspendTable, suspendRow)
}
