package connectors

// EventsOnlyPlain is the usual value of EventsOnlyHeader.
const EventsOnlyPlain = "true"

// These values of EventsOnlyHeader mark a change that lacks unchanged values, because its row was
// gone when the source looked them up. A later change brings the row's copies up to date.
const (
	// EventsOnlyLost is for targets of events alone.
	EventsOnlyLost = "lost"
	// EventsOnlyPartial is an update that a PartialUpdater can apply too.
	EventsOnlyPartial = "partial"
)

// PartialUpdater is a sink task that can keep the values which an update lacks.
type PartialUpdater interface {
	// TakesPartialUpdates reports whether the copies of a config need such updates.
	TakesPartialUpdates(config map[string]string) bool
}

// Archiver is a sink task whose copies can keep rows or versions that the source no longer has.
type Archiver interface {
	// KeepsPast reports whether the copies of a config do so.
	KeepsPast(config map[string]string) bool
}
