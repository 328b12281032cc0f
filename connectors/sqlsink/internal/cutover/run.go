package cutover

// cutoverRun is one call of a Cutover method.
type cutoverRun struct {
	Cutover
	copies    copyList
	sequences sequenceList
	// caseless counts the columns that ignore case in MySQL, but not in their PostgreSQL copy.
	caseless int
	// renamed counts the indexes that have a spare name in the target.
	renamed int
	// wanted is the source's catalog. places has the target's schemas for each of the source's, and
	// nil for a schema whose tables the pipeline leaves out.
	wanted []catalogEntry
	places map[string][]string
	// returns is true if the target is the application's former database.
	returns bool
	// sourcePath and targetPath are the search paths under which PostgreSQL prints definitions.
	sourcePath, targetPath []string
	report                 *report
	session                *ddlSession
}

func newRun(c Cutover) *cutoverRun {
	return &cutoverRun{Cutover: c, report: &report{}, session: &ddlSession{target: c.Target}}
}
