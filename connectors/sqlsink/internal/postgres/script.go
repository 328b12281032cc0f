package postgres

import (
	"cmp"
	"context"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"
)

// preparedMax bounds the prepared statements of a connection, which take memory in the server.
const preparedMax = 4000

// script collects statements, and runs them in one round trip. That includes preparing the new ones.
type script struct {
	db         *pgDatabase
	statements []statement
}

type statement struct {
	text      string
	arguments [][]byte
	formats   []int16
	// preparesAs is the name under which this statement prepares its text, or empty.
	preparesAs string
}

// add adds a statement. The arguments must not change until run has returned.
func (s *script) add(text string, arguments [][]byte, formats []int16) {
	s.statements = append(s.statements, statement{text: text, arguments: arguments, formats: formats})
}

// run returns the results of the statements before the first error.
func (s *script) run(ctx context.Context) (tags []pgconn.CommandTag, err error) {
	wire := s.db.conn.PgConn().StartPipeline(ctx)
	s.queue(wire)
	err = wire.Sync()
	for i := 0; i < len(s.statements) && err == nil; i++ {
		var tag pgconn.CommandTag
		if tag, err = s.receive(wire, &s.statements[i]); err == nil {
			tags = append(tags, tag)
		}
	}
	return tags, cmp.Or(err, wire.Close())
}

func (s *script) queue(wire *pgconn.Pipeline) {
	added := map[string]string{}
	for i := range s.statements {
		one := &s.statements[i]
		name := cmp.Or(s.db.prepared[one.text], added[one.text])
		if name == "" && len(s.db.prepared)+len(added) >= preparedMax {
			wire.SendQueryParams(one.text, one.arguments, nil, one.formats, nil)
			continue
		}
		if name == "" {
			s.db.named++
			name = "millrace_" + strconv.Itoa(s.db.named)
			added[one.text], one.preparesAs = name, name
			wire.SendPrepare(name, one.text, nil)
		}
		wire.SendQueryPrepared(name, one.arguments, one.formats, nil)
	}
}

// receive reads the result of one statement. It notes a prepared statement only when the server has
// confirmed it, because the server skips all that follows an error.
func (s *script) receive(wire *pgconn.Pipeline, one *statement) (tag pgconn.CommandTag, err error) {
	if one.preparesAs != "" {
		if _, err := wire.GetResults(); err != nil {
			return tag, err
		}
		s.db.prepared[one.text] = one.preparesAs
	}
	result, err := wire.GetResults()
	if err != nil {
		return tag, err
	}
	return result.(*pgconn.ResultReader).Close() // the driver returns this type for each query
}
