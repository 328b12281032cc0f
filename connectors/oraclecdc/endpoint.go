package oraclecdc

import (
	"context"
	"fmt"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
)

func init() {
	connectors.RegisterEndpoint(connectors.Endpoint{
		Class: "oracle", WholeURL: true, NeedsDatabase: true, UserKey: keyUser, Normalize: warnOfNoTests,
		Schemes: []connectors.Scheme{{Name: "oracle", Port: "1521", Label: "Oracle (untested)"}},
		Example: "oracle://user:password@host:1521/ORCLCDB?pdb=ORCLPDB1",
		Help:    "The path is the service. The connector was never tested on a real Oracle database.",
		Params:  []connectors.Param{{Names: "pdb", Key: keyPDB}, {Names: "ssl", Key: keySSL}},
		Managed: map[string]string{keyHost: "url", keyPort: "url", keySnapshotMode: "", keyTombstones: ""},
		URLKeys: []string{keyHost, keyPort, keyUser, keyPassword},
		Source: &connectors.SourceEndpoint{
			Config: pipelineConfig, Records: true, Rereads: func(map[string]string) bool { return true }, PadsChar: true,
		},
	})
}

func warnOfNoTests(*connectors.Address, map[string]string) ([]connectors.Finding, error) {
	return []connectors.Finding{{
		Code: connectors.CodeCheckFailed, Message: "This source was never tested on a real Oracle database.",
		Fix: "Compare the copies with the source before you rely on them.",
	}}, nil
}

func pipelineConfig(r connectors.SourceRequest) map[string]string {
	return map[string]string{
		keyHost: r.Host, keyPort: r.PortOrDefault(), keyUser: r.User, keyPassword: r.Password, keyService: r.Path,
	}
}

// Survey implements connectors.Surveyor.
func (t *source) Survey(ctx context.Context, config map[string]string) (*connectors.Survey, error) {
	s, problems := parseSettings(config)
	if err := configdef.AsError(problems); err != nil {
		return nil, err
	}
	db, err := t.connect(ctx, s)
	if err != nil {
		return nil, err
	}
	defer db.close()
	list, err := db.tables(ctx)
	if err != nil {
		return nil, err
	}
	survey := &connectors.Survey{}
	for _, c := range list {
		table, err := s.build(c)
		if err != nil {
			return nil, err
		}
		for i := 0; s.context.Is(c.owner, c.name) && i < len(c.columns); i++ {
			survey.ContextColumns = append(survey.ContextColumns, c.columns[i].name)
		}
		if !s.isOnlyContext(table) {
			surveyed := connectors.SurveyedTable{Table: table.Table, Topic: table.topic}
			if !c.logged {
				surveyed.PartialOldRows, surveyed.OldRowsFix = true, "run "+logAllColumnsSQL(table)
			}
			survey.Tables = append(survey.Tables, surveyed)
		}
		survey.Findings = append(survey.Findings, findingsOf(table, c.logged)...)
	}
	if s.context.Name != "" && survey.ContextColumns == nil {
		survey.Findings = append(survey.Findings, s.context.Missing()...)
	}
	return survey, nil
}

func logAllColumnsSQL(t *table) string {
	return "ALTER TABLE " + quote(t.owner) + "." + quote(t.name) + " ADD SUPPLEMENTAL LOG DATA (ALL) COLUMNS"
}

func findingsOf(t *table, logged bool) (found []connectors.Finding) {
	if !logged {
		found = append(found, connectors.Finding{
			Code: connectors.CodeLogIncomplete, Table: t.id(),
			Message: fmt.Sprintf("The log lacks columns of the updates and deletes of table %s.", t.id()),
			Fix:     logAllColumnsSQL(t),
		})
	}
	if len(t.left) > 0 {
		found = append(found, connectors.Finding{
			Code: connectors.CodeLogIncomplete, Table: t.id(),
			Message: fmt.Sprintf("The copies of table %s lack these columns, whose values LogMiner does not show: %s.",
				t.id(), strings.Join(t.left, ", ")),
		})
	}
	return found
}

// Drain implements connectors.Drainer.
func (t *source) Drain() bool {
	t.drainAsked.Store(true)
	return true
}

// answerDrain answers a Drain, if there was one.
func (m *miner) answerDrain(ctx context.Context, asked bool) error {
	if !asked {
		return nil
	}
	select {
	case m.out <- &connectors.Batch{Drained: true}:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
