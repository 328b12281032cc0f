package convert

// These are for the tests that import internal/format/smt, which imports this package.
var (
	NullableTypes = nullable
	AppendID      = appendID
)

const (
	InstantType = instantType
	LargeValue  = largeValue
)
