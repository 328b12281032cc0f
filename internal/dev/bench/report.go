package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"time"
)

// report is what the JSON file holds.
type report struct {
	When    string   `json:"when"`
	Commit  string   `json:"commit"`
	Go      string   `json:"go"`
	Cores   int      `json:"cores"`
	Results []result `json:"results"`
}

func newReport(ctx context.Context, results []result) report {
	out, _ := exec.CommandContext(ctx, "git", "describe", "--always").Output()
	commit := strings.TrimSpace(string(out))
	// A run's own results do not count as changes.
	if exec.CommandContext(ctx, "git", "diff", "--quiet", "HEAD", "--", ":/", ":!*.md", ":!*results.json").Run() != nil {
		commit += "-dirty"
	}
	return report{time.Now().UTC().Format(time.DateOnly), commit, runtime.Version(), runtime.NumCPU(), results}
}

// heading says when and on what a table was measured.
func heading(ctx context.Context) string {
	r := newReport(ctx, nil)
	return fmt.Sprintf("%s, commit %s, %s, %d cores.\n\n", r.When, r.Commit, r.Go, r.Cores)
}

func write(ctx context.Context, o options, results []result) error {
	r := newReport(ctx, results)
	if o.out != "" {
		b, err := json.MarshalIndent(r, "", " ")
		if err != nil {
			return err
		}
		if err := os.WriteFile(o.out, append(b, '\n'), 0o644); err != nil {
			return err
		}
	}
	var p pairs
	for _, x := range results {
		p.add(x.System, x.Table+", snapshot, rows/s", x.Snapshot)
		p.add(x.System, x.Table+", catch-up, rows/s", x.CatchUp)
		p.add(x.System, x.Table+", processor time a row, µs", x.CPUPerRow)
	}
	return show(o, "bench", heading(ctx)+tableOf(r)+p.table())
}

// otherBuild names the system of -against.
const otherBuild = "other build"

// pairs compares this build with the other one.
type pairs struct {
	figures []string
	// rounds has the values of each system and figure.
	rounds map[[2]string][]float64
}

func (p *pairs) add(system, figure string, value float64) {
	if p.rounds == nil {
		p.rounds = map[[2]string][]float64{}
	}
	key := [2]string{system, figure}
	if p.rounds[key] = append(p.rounds[key], value); system == otherBuild && value > 0 && len(p.rounds[key]) == 1 {
		p.figures = append(p.figures, figure)
	}
}

// table shows the rounds' ratios. It is empty without another build.
func (p *pairs) table() string {
	if len(p.figures) == 0 {
		return ""
	}
	var b strings.Builder
	b.WriteString("\n| figure | this build, % of the other |\n|---|---|\n")
	for _, figure := range p.figures {
		var ratios []float64
		for round, theirs := range p.rounds[[2]string{otherBuild, figure}] {
			ratios = append(ratios, 100*p.rounds[[2]string{"Millrace", figure}][round]/theirs)
		}
		slices.Sort(ratios)
		fmt.Fprintf(&b, "| %s | %s |\n", figure, spread(ratios))
	}
	return b.String()
}

// show prints a table, and writes it into the page between the comments with its name.
func show(o options, name, table string) error {
	fmt.Fprintln(os.Stdout, table)
	if o.doc == "" {
		return nil
	}
	b, err := os.ReadFile(o.doc)
	if err != nil {
		return err
	}
	begin, finish := "<!-- "+name+" -->", "<!-- /"+name+" -->"
	head, rest, ok := strings.Cut(string(b), begin)
	_, tail, ok2 := strings.Cut(rest, finish)
	if !ok || !ok2 {
		return errors.New(o.doc + " has no place for the table " + name)
	}
	return os.WriteFile(o.doc, []byte(head+begin+"\n"+table+finish+tail), 0o644)
}

// sinkTable shows medians with their ranges. A share is the median of the rounds' own ratios to the loader.
func sinkTable(o options, results []loaded) string {
	var b strings.Builder
	b.WriteString("| target | sink | new rows/s | of the loader | changed rows/s | of the loader | loader, rows/s |\n")
	b.WriteString("|---|---|---|---|---|---|---|\n")
	for _, target := range o.targets {
		for _, system := range []string{"Millrace", twoConnections, otherBuild, "Debezium"} {
			get := func(figure func(loaded) float64) (v []float64) {
				for _, r := range results {
					if r.Target == target && r.System == system {
						v = append(v, figure(r))
					}
				}
				slices.Sort(v)
				return v
			}
			limits := get(func(r loaded) float64 { return r.Limit })
			if len(limits) == 0 {
				continue
			}
			fmt.Fprintf(&b, "| %s | %s | %s | %.0f %% | %s | %.0f %% | %s |\n", target, system,
				spread(get(func(r loaded) float64 { return r.New })),
				median(get(func(r loaded) float64 { return 100 * r.New / r.Limit })),
				spread(get(func(r loaded) float64 { return r.Changed })),
				median(get(func(r loaded) float64 { return 100 * r.Changed / r.Limit })), spread(limits))
		}
	}
	var p pairs
	for _, x := range results {
		p.add(x.System, "sink into "+x.Target+", new rows/s", x.New)
		p.add(x.System, "sink into "+x.Target+", changed rows/s", x.Changed)
		p.add(x.System, "sink into "+x.Target+", processor time a row, µs", x.CPUPerRow)
	}
	return b.String() + p.table()
}

// tableOf shows medians with the smallest and the largest of the rounds, and what Millrace's median is to Debezium's.
func tableOf(r report) string {
	var b strings.Builder
	b.WriteString("| table | figure | Debezium | Millrace | ratio | Millrace again |\n|---|---|---|---|---|---|\n")
	figures := []struct {
		name string
		of   func(result) float64
		unit float64
	}{
		{"snapshot, rows/s", func(x result) float64 { return x.Snapshot }, 1},
		{"catch-up, rows/s", func(x result) float64 { return x.CatchUp }, 1},
		{"peak memory after the snapshot, MB", func(x result) float64 { return float64(x.SnapshotPeak) }, 1e-6},
		{"peak memory after both, MB", func(x result) float64 { return float64(x.CatchUpPeak) }, 1e-6},
		{"processor time a row, µs", func(x result) float64 { return x.CPUPerRow }, 1},
		{"latency p50, ms", func(x result) float64 { return x.P50 }, 1},
		{"latency p99, ms", func(x result) float64 { return x.P99 }, 1},
	}
	for _, sh := range shapes {
		for _, f := range figures {
			get := func(system string) []float64 {
				var v []float64
				for _, x := range r.Results {
					if x.System == system && x.Table == sh.name && f.of(x) > 0 {
						v = append(v, f.of(x)*f.unit)
					}
				}
				slices.Sort(v)
				return v
			}
			ours, theirs, again := get("Millrace"), get("Debezium"), get("Millrace again")
			if len(ours) == 0 {
				continue
			}
			ratio := ""
			if len(theirs) > 0 {
				ratio = fmt.Sprintf("%.2g ×", median(ours)/median(theirs))
			}
			fmt.Fprintf(&b, "| %s | %s | %s | %s | %s | %s |\n", sh.name, f.name,
				spread(theirs), spread(ours), ratio, spread(again))
			if loose := get("Millrace at least once"); len(loose) > 0 {
				fmt.Fprintf(&b, "| %s | %s, at least once | | %s | | |\n", sh.name, f.name, spread(loose))
			}
		}
	}
	return b.String()
}

func median(v []float64) float64 { return v[len(v)/2] }

// spread is a median with its range.
func spread(v []float64) string {
	if len(v) == 0 {
		return ""
	}
	form := "%.0f"
	if median(v) < 100 {
		form = "%.1f"
	}
	if len(v) == 1 {
		return fmt.Sprintf(form, v[0])
	}
	return fmt.Sprintf(form+" ("+form+" – "+form+")", median(v), v[0], v[len(v)-1])
}
