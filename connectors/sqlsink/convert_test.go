package sqlsink

import (
	"testing"

	"github.com/millrace/millrace/connectors/record"
)

func TestConvertersOfInstalledTypes(t *testing.T) {
	text := func(s string) record.Datum { return record.Text([]byte(s)) }
	id := text("30313233-3435-3637-3839-616263646566")
	for _, c := range []struct {
		convert  converter
		from, to record.Datum
	}{
		{uuidDigits, id, text("30313233343536373839616263646566")},
		{uuidBytes, id, record.Bytes([]byte("0123456789abcdef"))},
		{uuidBytes, record.Null(), record.Null()},
		{intervalOfMicros, record.Int(-90_061_000_007), text("-1 days -01:01:01.000007")},
		{microsOfInterval, text("P-1DT1H-0.5S"), record.Int(-82_800_500_000)},
		{microsOfInterval, text("P1M"), text("P1M")},
	} {
		// The rows of a reload pass twice.
		if got := c.convert(c.from); !got.Equal(c.to) || !c.convert(got).Equal(c.to) {
			t.Errorf("%v becomes %v, want %v", c.from, got, c.to)
		}
	}
}
