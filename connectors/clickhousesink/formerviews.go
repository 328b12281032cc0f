package clickhousesink

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
)

// formerViews watches the views of current rows that an earlier release has created. Not all their
// columns are Nullable. Readers may depend on these types, so the sink keeps them until a user drops
// the view.
type formerViews struct {
	checked time.Time
	// gone is true when no such view is left.
	gone bool
}

// formerViewsEvery is short, because queries fail while a dropped view is missing.
const formerViewsEvery = 2 * time.Second

func isFormerView(comment string) bool {
	return strings.HasPrefix(comment, currentComment) && !strings.HasPrefix(comment, nullableComment)
}

// checkFormer reports the former views, and creates the missing ones.
func (cv *currentViews) checkFormer(ctx context.Context, now bool) error {
	f := &cv.former
	isDue := now || time.Since(f.checked) >= formerViewsEvery
	if f.gone || !cv.cfg.keepsCurrent() || !isDue {
		return nil
	}
	f.checked = time.Now()
	rows, err := cv.db.query(ctx, "SELECT name, comment FROM system.tables WHERE database=currentDatabase() AND "+
		"endsWith(name, "+literal(currentSuffix)+")")
	if err != nil {
		return err
	}
	comments := map[string]string{}
	for _, r := range rows {
		comments[r[0]] = r[1]
	}
	if err := cv.follower.Load(ctx); err != nil {
		return err
	}
	var views []string
	for _, s := range cv.follower.States() {
		switch comment, exists := comments[s.Target+currentSuffix]; {
		case s.Target == "" || s.Dropped || s.Naming.Aside:
		case isFormerView(comment):
			views = append(views, quote(s.Target+currentSuffix))
		case !exists:
			if err := cv.update(ctx, s.Target); err != nil {
				return err
			}
		}
	}
	f.gone = len(views) == 0
	cv.tc.SetFindings("former views", formerViewFindings(views)...)
	return nil
}

func formerViewFindings(views []string) []connectors.Finding {
	if len(views) == 0 {
		return nil
	}
	const namesMax = 20
	slices.Sort(views)
	views = slices.Compact(views)
	return []connectors.Finding{{
		Code: connectors.CodeAnswersDiffer,
		Message: "Views from an earlier release have keys that are not Nullable, so outer joins and aggregates " +
			"over no rows give 0 or empty text instead of NULL",
		Fix: "set join_use_nulls=1 for joins, or let Millrace create the views again with Nullable columns: DROP VIEW " +
			strings.Join(views[:min(len(views), namesMax)], "; DROP VIEW "),
	}}
}
