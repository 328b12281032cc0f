package connectors

// These values of EventsOnlyHeader also mark a change that lacks unchanged values, because its row
// was gone when the source looked them up. A later change brings the row's copies up to date.
const (
	// EventsOnlyPlain is for targets of events alone.
	EventsOnlyPlain = "true"
	// EventsOnlyPartial is an update that a PartialUpdater can apply too.
	EventsOnlyPartial = "partial"
)

// PartialUpdater is a sink task that can keep the values which an update lacks.
type PartialUpdater interface {
	// TakesPartialUpdates reports whether the copies of a config need such updates.
	TakesPartialUpdates(config map[string]string) bool
}
