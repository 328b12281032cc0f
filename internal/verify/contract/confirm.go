package contract

const (
	// ConfirmRowsKey is the number of rows above which a source's own reload waits for a ConfirmSignal.
	ConfirmRowsKey = "reload.confirm.rows"
	// ConfirmTablesKey selects the tables to which ConfirmRowsKey applies.
	ConfirmTablesKey = "reload.confirm.tables"
	// ConfirmSignal is the kind of signal that releases waiting reloads. Its data is a JSON list of tables.
	ConfirmSignal = "confirm-reloads"
)
