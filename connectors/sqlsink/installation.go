package sqlsink

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/sqlsink/internal/cutover"
	"github.com/millrace/millrace/internal/pipeline/guard"
	"github.com/millrace/millrace/internal/verify/contract"
)

var _ contract.InstallationFinder = (*task)(nil)

// generatedRows selects the rows of the table of states that have the digests of the tables which a
// cut-over has completed. These tables would otherwise look like installed ones.
const generatedRows = "connector='/generated' AND topic=''"

// FindInstallation implements contract.InstallationFinder.
func (*task) FindInstallation(ctx context.Context, c contract.Copies) (found contract.Installation, err error) {
	l, cut := ledgerOf(c), cutoverOf(c)
	existing, err := cut.ExistingCopies(ctx)
	if err != nil || len(existing) == 0 {
		return found, err
	}
	var names, spellings, redundant []string
	found.Keys = map[string]string{}
	known := installationOf(c.Config)
	for _, t := range existing {
		name := l.syntax.Join(t.Schema, t.Name)
		names, redundant = append(names, name), append(redundant, t.Redundant...)
		if t.Respelled || known != nil && known.spellings[strings.ToLower(name)] == name {
			spellings = append(spellings, name)
		}
		if t.Name == "django_migrations" {
			found.Keys[keyDurations] = microseconds
		}
	}
	found.Keys[keySpellings], found.Keys[keyRedundant] = strings.Join(spellings, ","), strings.Join(redundant, ",")
	found.Tables, err = installedAmong(ctx, l, names, existing)
	if err == nil {
		found.OtherEngine, err = cut.ChangesEngine(ctx)
	}
	return found, err
}

// installedAmong returns the names of the tables that Millrace has not defined. A record of a table
// proves nothing by itself: a user may have dropped the copy, and installed the application's.
func installedAmong(ctx context.Context, l *ledger, names []string, existing []cutover.ExistingCopy,
) (installed []string, err error) {
	owners, err := l.ReadOwners(ctx, names)
	if err != nil {
		return nil, err
	}
	states := l.syntax.Quote(l.states)
	rows, err := l.query(ctx, "SELECT source FROM "+states+" WHERE "+generatedRows+" UNION SELECT target FROM "+states)
	recorded := map[string]bool{}
	for _, row := range rows {
		recorded[row[0]] = true
	}
	for i, t := range existing {
		written := owners[names[i]] != guard.Owner{} || recorded[names[i]]
		if generated := written && t.Bare || recorded[t.Digest]; !generated {
			installed = append(installed, names[i])
		}
	}
	return installed, err
}

// recordGenerated stores the digests of the tables that a cut-over has completed in another engine.
func recordGenerated(ctx context.Context, c contract.Copies) error {
	if c.Config == nil || c.Original || installationOf(c.Config) != nil {
		return nil
	}
	l, cut := ledgerOf(c), cutoverOf(c)
	if other, err := cut.ChangesEngine(ctx); !other || err != nil {
		return err
	}
	existing, err := cut.ExistingCopies(ctx)
	if err != nil {
		return err
	}
	var rows []string
	for _, t := range existing {
		rows = append(rows, fmt.Sprintf("('/generated','','%s',-3,'','{}')", t.Digest))
	}
	slices.Sort(rows)
	return l.writeRows(ctx, slices.Compact(rows))
}
