package live

import "github.com/millrace/millrace/internal/pipeline/control"

// supervised has the leader's records of a pipeline with a supervisor.
type supervised struct {
	board *Board
	saved *SavedBook
}

// OpenRecords restores a pipeline's board and its list of saved rows.
func (s *Pipelines) OpenRecords(name string, memory Memory, copies map[control.ID]control.Copy) (*Board, *SavedBook) {
	records := supervised{board: newBoard(name, memory, copies), saved: newSavedBook(name, memory)}
	s.supervised.Store(name, records)
	return records.board, records.saved
}

// CloseRecords keeps the records of a deleted pipeline from being stored again.
func (s *Pipelines) CloseRecords(name string) {
	if records, known := s.supervised.LoadAndDelete(name); known {
		records.(supervised).board.close()
		records.(supervised).saved.close()
	}
}

// ForgetRecords drops the records of all pipelines at the end of a leader's term.
func (s *Pipelines) ForgetRecords() { s.supervised.Clear() }

// BoardOf returns a pipeline's board. It is empty while the pipeline has no supervisor.
func (s *Pipelines) BoardOf(name string) *Board {
	if records, known := s.supervised.Load(name); known {
		return records.(supervised).board
	}
	return &Board{name: name}
}

// SavedBookOf returns a pipeline's list of saved rows. It is empty while the pipeline has no supervisor.
func (s *Pipelines) SavedBookOf(name string) *SavedBook {
	if records, known := s.supervised.Load(name); known {
		return records.(supervised).saved
	}
	return &SavedBook{}
}

// HasRecords reports whether this leader has restored a pipeline's records.
func (s *Pipelines) HasRecords(name string) bool {
	_, known := s.supervised.Load(name)
	return known
}
