package verify

import (
	"context"
	"strings"
	"testing"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
)

// A scan that sees only one side of each transfer can give the same wrong sum every time.
func TestSumDiffersOnlyOnSteadyBasis(t *testing.T) {
	scan := func(_ context.Context, columns func([]connectors.ScannedColumn) error, row func([][]byte) error) error {
		if err := columns([]connectors.ScannedColumn{{Name: "k", Type: "string"}, {Name: "n", Type: "long"}}); err != nil {
			return err
		}
		return row([][]byte{[]byte("a"), []byte("100")})
	}
	for name, step := range map[string]uint64{"steady": 0, "changing": 1} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			basis := uint64(1)
			d := &Derived{Key: []string{"k"}}
			d.Columns = append(d.Columns, change.Column("k", "text"), change.Column("n", "numeric"))
			d.Read = func(_ context.Context, _ string, _ Format, each func(DerivedRow)) (int, error) {
				basis += step
				each(DerivedRow{Basis: basis, Row: change.Row{
					{Name: "k", Type: change.Text, Value: []byte("a")}, {Name: "n", Type: change.Decimal, Value: []byte("99.0")},
				}})
				return 1_000_000, nil
			}
			r := run(t, Options{
				Source: Place{Derived: d}, Copy: Place{Scan: scan}, Key: d.Key, Mark: atOnce, Marks: 2, Looks: 6,
			})
			if r.Changed != int64(1-step) || r.Moving != int64(step) {
				t.Error(r.Summary)
			}
		})
	}
}

// The expected texts are those of PostgreSQL and MySQL.
func TestRenderMoment(t *testing.T) {
	for given, want := range map[string]string{
		"2024-02-29T10:00:00.500Z": "2024-02-29 10:00:00.5", "2024-02-29T10:00:00": "2024-02-29 10:00:00",
		"-0043-03-15T12:00:00Z": "0044-03-15 12:00:00 BC", "0000-03-15T12:00:00Z": "0001-03-15 12:00:00 BC",
		"0044-03-15T12:00:00 BC": "0044-03-15 12:00:00 BC", "0044-03-15 BC": "0044-03-15 00:00:00 BC",
		"0000-00-00T00:00:00Z": "0000-00-00 00:00:00", "-infinity": "-infinity",
	} {
		if got := renderMoment(pair{dated: true}, strings.HasSuffix(given, "Z"), []byte(given)); string(got) != want {
			t.Errorf("%s: got %s, want %s", given, got, want)
		}
	}
}
