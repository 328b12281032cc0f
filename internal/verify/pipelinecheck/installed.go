package pipelinecheck

import (
	"context"
	"fmt"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/verify/contract"
)

// installationCheckEvery is long, because each check reads the catalogs of all databases.
const installationCheckEvery = 10 * time.Minute

// installationWatch names the targets whose installed schema a cut-over would change. It ends with
// the first check that finds none.
type installationWatch struct {
	notes   []api.PipelineProblem
	next    time.Time
	settled bool
}

func (i *installationWatch) check(ctx context.Context, w upkeep) []api.PipelineProblem {
	if i.settled || time.Now().Before(i.next) {
		return i.notes
	}
	s := w.cluster.open(ctx, w.pipeline)
	defer s.close()
	groups, err := s.mirrorGroups(ctx)
	i.notes, i.next, i.settled = nil, time.Now().Add(installationCheckEvery), err == nil
	for ends, pairs := range groups {
		tables, err := unprotectedTables(ctx, pairs)
		i.settled = i.settled && err == nil && len(tables) == 0
		if len(tables) > 0 {
			i.notes = append(i.notes, api.PipelineProblem{
				Severity: api.SeverityNote, Code: string(connectors.CodeCopyDiffers), Part: ends[1].Part,
				Message: fmt.Sprintf("Tables such as %s may be the application's own, but a cut-over gives them the "+
					"source's types, defaults and indexes.", tables[0]),
				Fix: "To keep their definitions, set " + contract.InstalledSchemaKey + ": true in the target's config " +
					"before you prepare the cut-over. Otherwise set it to false.",
			})
		}
	}
	return i.notes
}

// unprotectedTables returns the copies in another engine that Millrace has not defined, unless the
// sink's config decides about them.
func unprotectedTables(ctx context.Context, pairs []*pair) ([]string, error) {
	copies := copiesOf(pairs)
	finder, ok := pairs[0].To.Task.(contract.InstallationFinder)
	isForApplication := copies.Config[contract.SourceSystemKey] != ""
	if !ok || !isForApplication || copies.Config[contract.InstalledSchemaKey] != "" {
		return nil, nil
	}
	found, err := finder.FindInstallation(ctx, copies)
	if err != nil || !found.OtherEngine {
		return nil, err
	}
	return found.Tables, nil
}
