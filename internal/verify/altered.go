package verify

import (
	"context"
	"errors"
	"fmt"
)

// typesByName returns the declared type of each column.
func typesByName(columns []*column) map[string]string {
	types := make(map[string]string, len(columns))
	for _, c := range columns {
		types[c.Name] = c.Type
	}
	return types
}

// checkTypes returns a TableError if a column's type has changed since the start of the comparison.
// The expressions that read the values depend on both types, so equal values can then look different.
// A copy that lags can change in this way long after its source.
func (c *Comparison) checkTypes(ctx context.Context) error {
	var copied []*column
	source, err := c.o.Source.columns(ctx)
	if err == nil {
		copied, _, err = c.describeCopy(ctx)
	}
	if errors.As(err, new(*TableError)) {
		return refusal{err}
	}
	if err != nil {
		return err
	}
	for at, columns := range [][]*column{source, copied} {
		for _, col := range columns {
			if before, existed := c.types[at][col.Name]; existed && before != col.Type {
				return refusal{&TableError{
					Cause: fmt.Sprintf("column %s of %s changed from %s to %s during the comparison",
						col.Name, c.sides[at].Place, before, col.Type),
					Advice: "Compare the table again",
				}}
			}
		}
	}
	return nil
}
