package control

import (
	"cmp"
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/pipeline/guard"
)

// ID names the copy of a table. Source and Target are names in the pipeline's definition. An ID with
// only a Target stands for the connectors of that target, or for the steps behind that source.
type ID struct {
	Source string `json:"source"`
	Target string `json:"target"`
	Table  string `json:"table"`
}

// Compare orders IDs by target, source and table.
func (id ID) Compare(other ID) int {
	return cmp.Or(
		cmp.Compare(id.Target, other.Target), cmp.Compare(id.Source, other.Source), cmp.Compare(id.Table, other.Table))
}

// Phase is the position of a copy in its state machine.
type Phase string

// The phases of a copy without a Cause.
const (
	Loading   Phase = "loading"
	Streaming Phase = "streaming"
	// Held means that the table is paused or suspended.
	Held Phase = "held"
	// CutOver means that an application may write to the copy. It gets no further orders.
	CutOver Phase = "cut-over"
	// Gone means that neither the source nor the sink has the table. The state is then deleted.
	Gone Phase = "gone"
)

// The phases of a copy with a Cause.
const (
	// Suspect means that the copy waits until it can be compared.
	Suspect   Phase = "suspect"
	Comparing Phase = "comparing"
	Repairing Phase = "repairing"
	// Reloading without an order means that the reload waits for other copies that it would write too.
	Reloading         Phase = "reloading"
	NeedsConfirmation Phase = "needs-confirmation"
	// Differing means that repairs are off, or have not made the copy equal.
	Differing Phase = "differing"
)

// Cause says why a copy may be wrong.
type Cause string

const (
	// LostLog means that the source has missed changes. Its server may be empty or restored.
	LostLog Cause = "lost-log"
	// LostRecords means that the target lacks changes which the source has read, as after a restore of
	// the target, its adoption, or a loss in Kafka.
	LostRecords Cause = "lost-records"
	// TargetDamaged means that the sink has reported a flaw that a reload removes.
	TargetDamaged Cause = "target-damaged"
	// Differs means that a comparison or a reload has found a difference.
	Differs Cause = "differs"
	// UserReload means that a user has asked for a reload.
	UserReload Cause = "user-reload"
	// UserSkip means that a user has skipped a change on its way to the copy.
	UserSkip Cause = "user-skip"
	// Doubted means that nothing but the copy's Doubts speaks against it.
	Doubted Cause = "doubted"
)

// Question says why a copy needs a confirmation.
type Question string

const (
	// DeletesMuch and OverwritesMuch mean that the work exceeds the limits of package guard.
	DeletesMuch    Question = "deletes-much"
	OverwritesMuch Question = "overwrites-much"
	// NewFunction means that another version of a function would write the old rows.
	NewFunction Question = "new-function"
	// Uncounted means that a reload would overwrite an unknown number of rows.
	Uncounted Question = "uncounted"
	// KeptBefore means that a user has kept changed rows, which would hide the changes of a new gap.
	KeptBefore Question = "kept-before"
	// Unproven means that no comparison can end the copy's Doubts.
	Unproven Question = "unproven"
	// Unreloadable means that a doubt or difference has outlasted a reload behind a function with state.
	Unreloadable Question = "unreloadable"
	// Unsaved means that a repair would delete rows without saving them.
	Unsaved Question = "unsaved"
	// Displaced means that much of the copy was replaced while a question was open. The rows are saved.
	Displaced Question = "displaced"
)

// Copy is the state of one table in one target. Later releases read its JSON: only add fields.
type Copy struct {
	Phase Phase `json:"phase"`
	// Recovery is zero while nothing is known to be wrong.
	Recovery `json:"recovery,omitzero"`
	// Order is the open order, if its ID is not 0.
	Order Order `json:"order,omitzero"`
	Kept  Kept  `json:"kept,omitzero"`
	// Doubts outlast each Recovery that has proved nothing.
	Doubts Doubts `json:"doubts,omitzero"`
	// LacksChange means that a user has skipped a change or accepted a difference, since the copy was last
	// loaded or completely equal.
	LacksChange bool `json:"lacks_change,omitempty"`
	// NewSource means that the copy has not been equal since it got another source connector.
	NewSource bool `json:"new_source,omitempty"`
	// SavedBefore is TableFacts.Saved from the time when the copy had no Cause.
	SavedBefore int64 `json:"saved_before,omitempty"`
	// Retains means that the latest comparison has seen extra rows which the copy is meant to have, as
	// behind a step that drops deletes.
	Retains bool `json:"retains,omitempty"`
	// Separate and Renumbers are those of the latest Outcome with a result.
	Renumbers bool `json:"renumbers,omitempty"`
	Separate  bool `json:"separate,omitempty"`
	// Compared is the end of the latest comparison, or zero if the next one is due at once.
	Compared time.Time `json:"compared,omitzero"`
	// Skipped means that this comparison could not read the table, so the next one comes sooner.
	Skipped bool    `json:"skipped,omitempty"`
	Backoff Backoff `json:"backoff,omitzero"`
	// SkipsRest means that the latest comparison has failed or omitted the table, or that a reload
	// has followed it. A large table then gets the pause of a small one.
	SkipsRest bool `json:"skips_rest,omitempty"`
	// Doubted is the time of the latest doubt, or zero. Only a comparison that begins later clears it.
	Doubted time.Time `json:"doubted,omitzero"`
	// Surveyed is the start of the latest survey between two sweeps.
	Surveyed time.Time `json:"surveyed,omitzero"`
	// SweptVersion identifies the functions at the start of the latest routine comparison.
	SweptVersion string `json:"swept_version,omitempty"`
	// Version identifies the functions that are known to give the copy's rows. LoadVersion is the one
	// with which a running load has begun.
	Version     string `json:"version,omitempty"`
	LoadVersion string `json:"load_version,omitempty"`
	// Excused means that missed deletes have caused the latest comparison, and no repair has followed.
	// A filter can cause that, so they do not cause the next one.
	Excused bool `json:"excused,omitempty"`
	// SkipPending means that a recovery with the cause UserSkip follows the present one.
	SkipPending bool `json:"skip_pending,omitempty"`
	// Recent has the checks of changed keys.
	Recent Recent `json:"recent,omitzero"`
	Missed Missed `json:"missed,omitzero"`

	// The remaining fields have the last values of the Facts with these names.

	Connectors    Connectors `json:"connectors"`
	Gap           string     `json:"gap,omitempty"`
	Loads         Loads      `json:"loads,omitzero"`
	Damage        Damage     `json:"damage,omitempty"`
	MissedDeletes int64      `json:"missed_deletes,omitempty"`
	Unswept       int64      `json:"unswept,omitempty"`
	MissedReports string     `json:"missed_reports,omitempty"`
}

// Recovery is the progress of the work on a copy that may be wrong.
type Recovery struct {
	Cause Cause `json:"cause"`
	// Found is the latest difference, or zero.
	Found Difference `json:"found,omitzero"`
	// Question is the latest question to the user, and Answer the reply.
	Question Question `json:"question,omitempty"`
	Answer   Request  `json:"answer,omitempty"`
	// AnswerVersion identifies the functions that the question and its answer are about.
	AnswerVersion string `json:"answer_version,omitempty"`
	// NeedsReload means that equal rows are not enough. Reloaded means that a reload has ended.
	NeedsReload bool `json:"needs_reload,omitempty"`
	Reloaded    bool `json:"reloaded,omitempty"`
	// Repaired sums up the rows of all repairs. LastRepair counts those of the latest one, or those
	// that have remained if Unrepaired is set.
	Repaired   Counts `json:"repaired,omitzero"`
	LastRepair int64  `json:"last_repair,omitempty"`
	Unrepaired bool   `json:"unrepaired,omitempty"`
	// Retry spaces the further repairs of an Unrepaired copy.
	Retry Backoff `json:"retry,omitzero"`
	// Hindered means that kept rows, also those of a connected table, have stood in the way of a reload.
	Hindered bool `json:"hindered,omitempty"`
	// Attempts counts the consecutive jobs without a result, and Failures those of them with an error.
	Attempts int `json:"attempts,omitempty"`
	Failures int `json:"failures,omitempty"`
	// FailedRepairs counts the repairs that an error has ended.
	FailedRepairs int `json:"failed_repairs,omitempty"`
	// KeepsKeys means that the repairs carry out the answer Keep: they note extra and changed rows as kept.
	KeepsKeys bool `json:"keeps_keys,omitempty"`
	// FirstRepair is the ID of the first repair. It identifies the incident of all of them.
	FirstRepair uint64 `json:"first_repair,omitempty"`
	// Interrupted is the routine order that continues after a successful repair with AfterCheck.
	Interrupted Order `json:"interrupted,omitzero"`
}

// IsWrong reports whether the copy is known or suspected to differ from its source.
func (c Copy) IsWrong() bool { return c.Cause != "" || c.Damage != Intact || c.Doubts.Any() }

// RepairMark returns the mark for the rows of the copy's present repair.
func (c Copy) RepairMark() guard.Mark {
	mark := guard.Mark{Incident: fmt.Sprint("repair-", cmp.Or(c.FirstRepair, c.Order.ID))}
	if c.InGap() {
		mark.Incident = c.Gap
	}
	if c.Answer == Confirm {
		mark.By = guard.ByUser
	}
	return mark
}

// InGap reports whether the copy may still lack the changes of its source's gap.
func (c Copy) InGap() bool { return c.Cause == LostLog || c.Cause == LostRecords }

// AwaitsUser reports whether Millrace has stopped its work on a wrong copy. It still compares it.
func (c Copy) AwaitsUser() bool { return c.Phase == NeedsConfirmation || c.Phase == Differing }

// Kept has the kinds of rows that a user has chosen to keep. They are no difference.
type Kept struct {
	// Keys means that the sink knows kept rows by their keys, and protects them itself. Extra and
	// Changed cover all rows of their kind. They serve the copies whose rows no comparison can name.
	Keys    bool `json:"keys,omitempty"`
	Extra   bool `json:"extra,omitempty"`
	Changed bool `json:"changed,omitempty"`
}

// Union returns the kinds that either has.
func (k Kept) Union(other Kept) Kept {
	return Kept{Keys: k.Keys || other.Keys, Extra: k.Extra || other.Extra, Changed: k.Changed || other.Changed}
}

// Action is the kind of an order.
type Action string

const (
	// Compare creates the copy's indexes, and compares its rows. Survey leaves out the comparison.
	Compare Action = "compare"
	Survey  Action = "survey"
	// Check compares only the rows with recently changed keys.
	Check Action = "check"
	// Repair has the source read the rows again that the last comparison has found, and compares again.
	Repair Action = "repair"
	// Reload is the only order that goes to the source. The others are jobs.
	Reload Action = "reload"
	// Replace gives a target, or the shared steps, new connectors.
	Replace Action = "replace"
)

// Order is a piece of work for a copy. It stays open, and is repeated, until a fact shows its end.
type Order struct {
	ID     uint64    `json:"id"`
	Action Action    `json:"action"`
	Issued time.Time `json:"issued"`
	// Version is that of the functions when the order was issued.
	Version string `json:"version,omitempty"`
	// Removal, LostLog and AllTargets belong to a Reload. Only a user reloads a table for all targets.
	Removal    connectors.Removal `json:"removal,omitempty"`
	LostLog    bool               `json:"lost_log,omitempty"`
	AllTargets bool               `json:"all_targets,omitempty"`
	// SendsMissed marks the Reload that carries out the answer SendMissed.
	SendsMissed bool `json:"sends_missed,omitempty"`
	// AfterCheck marks the Repair of a difference that only a Check has found.
	AfterCheck bool `json:"after_check,omitempty"`
}

// IsOpen reports whether there is an order.
func (o Order) IsOpen() bool { return o.ID != 0 }

// IsJob reports whether there is an order that a job carries out.
func (o Order) IsJob() bool { return o.IsOpen() && o.Action != Reload }

// Writes reports whether the order changes the copy. Such an order is stored before it is sent.
func (o Order) Writes() bool { return o.Action == Repair || o.Action == Reload || o.Action == Replace }

const (
	backoffFirst, backoffMax = 5 * time.Second, time.Hour
	// backoffReset is the time without a repeat, beyond the pause, after which the pause starts again.
	backoffReset = 10 * time.Minute
)

// Backoff spaces the automatic attempts, so that a lasting cause does not keep the source busy.
type Backoff struct {
	Until time.Time     `json:"until"`
	Pause time.Duration `json:"pause"`
}

func (b Backoff) next(now time.Time) Backoff {
	pause := min(max(2*b.Pause, backoffFirst), backoffMax)
	if now.Sub(b.Until) > b.Pause+backoffReset {
		pause = backoffFirst
	}
	return Backoff{Until: now.Add(pause), Pause: pause}
}
