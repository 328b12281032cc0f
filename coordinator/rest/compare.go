package rest

import (
	"net/http"
	"slices"

	"github.com/millrace/millrace/internal/api"
)

// comparisonRoutes compare tables with their copies.
func comparisonRoutes() []route {
	const at = api.Prefix + "/comparisons"
	return append([]route{
		{
			method: http.MethodGet, path: at, handle: comparisons, out: map[int]any{http.StatusOK: api.Comparisons{}},
			about: "Comparisons of tables with their copies, without the rows that differ.",
		},
		{
			method: http.MethodPost, path: at, handle: compare, in: api.CompareTables{},
			out:   map[int]any{http.StatusAccepted: api.Comparison{}},
			about: "Compare tables of a source connector with their copies, which a sink connector writes. Optionally repair the differences.",
		},
		{
			method: http.MethodGet, path: at + "/{comparison}", handle: comparison,
			out:   map[int]any{http.StatusOK: api.Comparison{}},
			about: "A comparison with its progress and its reports.",
		},
		{
			method: http.MethodDelete, path: at + "/{comparison}", handle: stopComparison,
			out: map[int]any{http.StatusNoContent: nil}, about: "Stop a comparison.",
		},
	}, append(checkRoutes(), traceRoutes()...)...)
}

func comparisons(s *Server, _ *http.Request) (int, any, error) {
	return http.StatusOK, s.opts.Herder.ComparisonRunner.Comparisons(), nil
}

func compare(s *Server, r *http.Request) (int, any, error) {
	var in api.CompareTables
	if err := body(r, &in); err != nil {
		return 0, nil, err
	}
	c, err := s.opts.Herder.ComparisonRunner.Compare(r.Context(), in)
	return http.StatusAccepted, c, err
}

func comparison(s *Server, r *http.Request) (int, any, error) {
	c, err := s.opts.Herder.ComparisonRunner.Comparison(seg(r, 3))
	if err == nil && !s.seesRecords(r) {
		withoutValues(c.Reports)
	}
	return http.StatusOK, c, err
}

func stopComparison(s *Server, r *http.Request) (int, any, error) {
	return http.StatusNoContent, nil, s.opts.Herder.ComparisonRunner.StopComparison(seg(r, 3))
}

// withoutValues leaves the names of columns: rows of tables are records, which not all who may read REST may see.
func withoutValues(reports []api.TableReport) {
	for i := range reports {
		reports[i].Differences = slices.Clone(reports[i].Differences)
		for j := range reports[i].Differences {
			d := &reports[i].Differences[j]
			d.Key, d.Columns = slices.Clone(d.Key), slices.Clone(d.Columns)
			for k := range d.Key {
				d.Key[k].Value = "***"
			}
			for k := range d.Columns {
				d.Columns[k] = api.ColumnPair{Column: d.Columns[k].Column, Hidden: true}
			}
		}
	}
}
