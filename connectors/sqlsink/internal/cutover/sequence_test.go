package cutover

import "testing"

func TestDefaultsUseOnlyCopiedSequences(t *testing.T) {
	m := sequenceMover{Databases: withinPostgres, list: sequenceList{{spellings: []string{"ids"}}}}
	const expression = "nextval('ids'::regclass)"
	if got, known := m.renameSequences(expression); known {
		t.Errorf("a missing sequence gives %s", got)
	}
	m.list[0].copy = "other.ids"
	if got, known := m.renameSequences(expression); !known || got != "nextval(E'other.ids')" {
		t.Errorf("got %s, %t", got, known)
	}
}
