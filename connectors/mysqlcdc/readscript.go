package mysqlcdc

import (
	"context"
	"strconv"
	"strings"

	"github.com/go-mysql-org/go-mysql/mysql"

	"github.com/millrace/millrace/connectors/internal/cdc"
	"github.com/millrace/millrace/connectors/internal/cdc/snapshot"
)

var _ snapshot.ScriptReader[*reader] = (*snapshotConn)(nil)

// ReadScript implements snapshot.ScriptReader. The driver holds each result of a script in memory, so a
// first script asks for their sizes.
func (c *snapshotConn) ReadScript(ctx context.Context, reads []snapshot.TableRead[*reader], out *snapshot.ScriptRows,
) error {
	var sizes, selects []string
	var places []int
	for at, read := range reads {
		rest := read.Of.where(&read.Span) + read.Of.orderBy() + " LIMIT " + strconv.Itoa(read.Limit)
		if strings.Contains(read.Of.sel+rest, ";") { // so no text of a key or name can add a statement
			continue
		}
		sizes = append(sizes, "SELECT COALESCE(SUM(n),0) <= "+strconv.Itoa(snapshot.ChunkBytes)+
			" FROM (SELECT "+read.Of.rowLength()+" AS n FROM "+read.Of.from+rest+") AS lengths")
		selects, places = append(selects, read.Of.sel+rest), append(places, at)
	}
	var smallSelects []string
	var smallPlaces []int
	if err := c.runScript(ctx, sizes, func(nth int, r *mysql.Result, err error) {
		if a := answerOf(ctx, sizes[nth], r, err); len(a.rows) == 1 && a.rows[0][0] == "1" {
			smallSelects, smallPlaces = append(smallSelects, selects[nth]), append(smallPlaces, places[nth])
		}
	}); err != nil {
		return err
	}
	ctx, abort := context.WithCancel(ctx)
	defer abort()
	src := readAt(logPos{})
	return c.runScript(ctx, smallSelects, func(nth int, r *mysql.Result, err error) {
		if err != nil {
			return
		}
		defer r.Close()
		at := smallPlaces[nth]
		for _, vals := range r.Values {
			if out.Add(func(b *cdc.Batch) error { return reads[at].Of.row(vals, b, &src) }) != nil {
				out.Discard()
				abort()
				return
			}
		}
		out.Keep(at)
	})
}

// rowLength returns an expression for the bytes of a row's values.
func (r *reader) rowLength() string {
	terms := []string{"0"}
	for _, c := range r.shape.codecs {
		terms = append(terms, "COALESCE(OCTET_LENGTH("+quoteName(c.name)+"),0)")
	}
	return strings.Join(terms, "+")
}
