package pipelinecheck

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/internal/api"
)

// tally sums up the results of a check. A table counts once, however many targets have a copy.
type tally map[sourceTable]tableFlaws

type sourceTable struct{ source, table string }

// tableFlaws says whether any copy of a table differs, or was not compared completely.
type tableFlaws struct{ differs, incomplete bool }

// add records the result of one copy.
func (t tally) add(id tableID, result string) {
	key := sourceTable{id.source, id.table}
	t[key] = tableFlaws{
		differs:    t[key].differs || result == api.ProofDifferent,
		incomplete: t[key].incomplete || result == api.ProofPartial || result == api.ProofUnknown,
	}
}

// failure returns nil if all copies are equal.
func (t tally) failure() (err error) {
	var differing, incomplete int
	for _, flaws := range t {
		if flaws.differs {
			differing++
		}
		if flaws.incomplete {
			incomplete++
		}
	}
	if differing > 0 {
		err = fmt.Errorf("%d of %d tables differ", differing, len(t))
	}
	if incomplete > 0 {
		err = errors.Join(err, fmt.Errorf("%d of %d tables were not compared completely", incomplete, len(t)))
	}
	return err
}
