package mysqlcdc

import (
	"context"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

var _ connectors.Surveyor = (*source)(nil)

// Survey implements connectors.Surveyor.
func (*source) Survey(ctx context.Context, config map[string]string) (*connectors.Survey, error) {
	s, problems := parseSettings("", config["name"], config)
	if err := configdef.AsError(problems); err != nil {
		return nil, err
	}
	c, err := s.dial(ctx)
	if err != nil {
		return nil, err
	}
	defer c.close()
	info, _, err := s.inspect(ctx, c) // the checks report the problems
	if err != nil {
		return nil, err
	}
	tables, err := s.tables(ctx, c)
	if err != nil {
		return nil, err
	}
	for _, id := range workingCopiesAmong(tables) {
		delete(tables, id)
	}
	st := &stream{set: s, server: info, schema: &schema{envelope: s.EnvelopeOf(info.flavor, 0)}}
	out, err := snapshot.Survey(ctx, &snapshotConn{conn: c, s: st}, &s.Options, tables)
	if err != nil {
		return nil, err
	}
	checked, err := newChecker(s).run(ctx, c)
	if err != nil {
		return nil, err
	}
	out.Findings = append(checked.findings, out.Findings...)
	return out, nil
}
