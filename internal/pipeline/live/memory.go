package live

// The keys in the Memory begin with one of these prefixes, and the pipeline's name.
const (
	HistoryPrefix     = "incidents/"
	CopyPrefix        = "copy/"
	SavedPrefix       = "saved/"
	DifferencesPrefix = "differences/"
)

// Memory passes values from one leader to the next. No method blocks.
type Memory interface {
	// Restored returns the values under a prefix.
	Restored(prefix string) map[string][]byte
	// Put stores a value soon. nil deletes the key.
	Put(key string, value []byte)
	// IsStored reports whether the last Put of a key is durable.
	IsStored(key string) bool
}
