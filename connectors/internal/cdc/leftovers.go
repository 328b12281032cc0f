package cdc

import "github.com/millrace/millrace/connectors/configdef"

// The ends of errors that lead to a new snapshot. A snapshot has only the rows that exist, so copies keep
// the rows that were deleted while nobody read the log. A pipeline's repair deletes these rows.
var (
	// Leftovers is for the databases whose copies Millrace can compare.
	Leftovers = configdef.Advice{
		Connector: ". After a new snapshot outside a pipeline, the sinks' tables can still contain rows that the source " +
			"has deleted in the meantime. To delete these rows, run millrace verify table --source CONNECTOR --sink SINK " +
			"--repair when the snapshot is complete",
		Pipeline: ".",
	}
	// LeftoversByHand is for the others.
	LeftoversByHand = configdef.Advice{
		Connector: ". A new snapshot does not delete documents from the targets that the source has deleted in the " +
			"meantime: empty the targets before the snapshot",
		Pipeline: ".",
	}
)
