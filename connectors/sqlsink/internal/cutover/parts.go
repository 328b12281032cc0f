package cutover

// These methods give each part of a run the few things that it needs. No part refers to the run.
// A part keeps the list of copies that the run has when it creates the part.

func (r *cutoverRun) newSequenceMover() *sequenceMover {
	return &sequenceMover{
		Databases: r.Databases, session: r.session, report: r.report, tables: r.Tables, copies: r.copies,
		catalog: r.catalog, application: r.Application,
	}
}

func (r *cutoverRun) newIndexMover() *indexMover {
	return &indexMover{Databases: r.Databases, session: r.session, report: r.report, application: r.Application}
}

func (r *cutoverRun) newColumnMover() *columnMover {
	return &columnMover{
		Databases: r.Databases, session: r.session, report: r.report, sequences: r.sequences,
		isOverridden: r.isOverridden,
	}
}

func (r *cutoverRun) newConstraintMover() constraintMover {
	return constraintMover{
		Databases: r.Databases, session: r.session, report: r.report, copies: r.copies, isOverridden: r.isOverridden,
		application: r.Application,
	}
}

func (r *cutoverRun) newTypeMover() typeMover {
	return typeMover{
		Databases: r.Databases, session: r.session, report: r.report, catalog: r.catalog,
		isOverridden: r.isOverridden,
	}
}

func (r *cutoverRun) newLargeObjectMover() largeObjectMover {
	return largeObjectMover{
		Databases: r.Databases, session: r.session, report: r.report, tables: r.Tables, copies: r.copies,
		catalog: r.catalog, live: r.Live, hasSteps: r.HasSteps,
	}
}

func (r *cutoverRun) newLeftovers() leftovers {
	return leftovers{
		Databases: r.Databases, session: r.session, report: r.report, copies: r.copies,
		constraints: r.newConstraintMover(), application: r.Application,
	}
}

func (r *cutoverRun) newTranslator() translator {
	return translator{
		Databases: r.Databases, session: r.session, copies: r.copies, catalog: r.catalog, sequences: r.sequences,
		indexes: r.indexes, columns: r.columns, types: r.newTypeMover(), constraints: r.newConstraintMover(),
		largeObjects: r.newLargeObjectMover(), leftovers: r.newLeftovers(),
	}
}

func (r *cutoverRun) newMySQLRestorer() mysqlRestorer {
	return mysqlRestorer{
		Databases: r.Databases, session: r.session, report: r.report, tables: r.Tables, copies: r.copies,
		catalog: r.catalog, sequences: r.sequences, translator: r.newTranslator(), live: r.Live,
	}
}

func (r *cutoverRun) newRestorer() *restorer {
	return &restorer{
		Cutover: r.Cutover, session: r.session, report: r.report, copies: r.copies, catalog: r.catalog,
		sequences: r.sequences, largeObjects: r.newLargeObjectMover(),
	}
}

func (r *cutoverRun) newCollationMover() *collationMover {
	return &collationMover{
		Databases: r.Databases, session: r.session, report: r.report, tables: r.Tables, copies: r.copies,
	}
}

func (r *cutoverRun) newViewFiller() viewFiller {
	return viewFiller{
		Databases: r.Databases, session: r.session, report: r.report, copies: r.copies, catalog: r.catalog,
		live: r.Live, hasSteps: r.HasSteps,
	}
}

func (r *cutoverRun) newSettingsMover(source, target *pgSettings) settingsMover {
	return settingsMover{
		Databases: r.Databases, session: r.session, report: r.report, catalog: r.catalog, application: r.Application,
		live: r.Live, source: source, target: target,
	}
}

func (r *cutoverRun) newClauseComparer() *clauseComparer {
	return &clauseComparer{
		Databases: r.Databases, session: r.session, report: r.report, copies: r.copies, catalog: r.catalog,
	}
}

func (r *cutoverRun) newCatalogComparer(returns bool) catalogComparer {
	return catalogComparer{
		Databases: r.Databases, session: r.session, report: r.report, tables: r.Tables, copies: r.copies,
		catalog: r.catalog, live: r.Live, ownSchema: r.wantsOwnSchema(), returns: returns,
	}
}

func (r *cutoverRun) newAccessAudit() accessAudit {
	return accessAudit{
		Cutover: r.Cutover, session: r.session, report: r.report, catalog: r.catalog,
		known: map[string]bool{"public": true}, fixes: map[string][]string{}, noted: map[string][]string{},
	}
}

func (r *cutoverRun) newInstalledSchema() installedSchema {
	return installedSchema{
		Cutover: r.Cutover, session: r.session, report: r.report, copies: r.copies, catalog: r.catalog,
	}
}

func (r *cutoverRun) newInstalledCounters() *installedCounters {
	return &installedCounters{
		Databases: r.Databases, session: r.session, report: r.report, tables: r.Tables, copies: r.copies,
		catalog: r.catalog, sequences: r.sequences,
	}
}
