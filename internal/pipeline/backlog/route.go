package backlog

// Route describes the way from one source to one target, for the time after its waiting changes
// would be gone. The zero Route needs them.
type Route struct {
	// IsMirror means that the target keeps only the latest version of each row.
	IsMirror bool
	// Rereads means that the source can read its rows again.
	Rereads bool
	// HasSameRows means that the pipeline still reads the same database, which has not lost its
	// log. A queue, folder or API may have dropped its records meanwhile, so it never has them.
	HasSameRows bool
	// IsBroken means that records on the way are lost already, so a reader may never continue.
	IsBroken bool
}

// Need is the reason why a target needs the changes that wait for it. It completes the sentence
// "The target needs them, because".
type Need string

// The needs of targets.
const (
	// NoNeed means that a load gives the target the same rows.
	NoNeed      Need = ""
	ReadsOnce   Need = "the source cannot be read again"
	EveryChange Need = "it gets every change, and a load has only the latest rows"
	OtherRows   Need = "the source may no longer have these rows"
)

// Need returns why the target needs its waiting changes.
func (r Route) Need() Need {
	switch {
	case !r.Rereads:
		return ReadsOnce
	case !r.IsMirror:
		return EveryChange
	case !r.HasSameRows:
		return OtherRows
	}
	return NoNeed
}

// Blocks reports whether an edit must be refused if the changes cannot be delivered first. A broken
// route recovers only through new connectors and a load, so it blocks only if no load is possible.
func (r Route) Blocks() bool {
	return r.Need() != NoNeed && (!r.IsBroken || !r.Rereads)
}
