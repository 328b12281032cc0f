package cutover

import "testing"

func TestAlterClauseRepeatsAttributesInMySQL(t *testing.T) {
	s := ddlSession{target: &Pool{}}
	column := &catalogColumn{name: "a", declared: "char(1)", collation: "latin1_bin", comment: "c", notNull: true}
	const want = "MODIFY `a` char(1) COLLATE `latin1_bin` DEFAULT 'x' NOT NULL COMMENT 'c'"
	if got := s.alterClause(column, []string{"DEFAULT 'x'"}); got != want {
		t.Errorf("got %s", got)
	}
}
