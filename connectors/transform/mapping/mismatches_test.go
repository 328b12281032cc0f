package mapping

import (
	"slices"
	"strings"
	"testing"
	"time"
)

// The evaluation is the judge: an expression that the check refuses must fail.
func TestMismatchesAgreeWithEvaluation(t *testing.T) {
	t.Parallel()
	const found = `sha256(X); X.trim(); size(X); X.matches("1"); "abc".substring(X); X + 1; X * 1.5; X + "a"; X > 0;
		sha256(X + X); X.getFullYear(); string(X); sha256(string(X)); X.startsWith("1");
		X < timestamp(5); row.change("x", sha256(X)); X == 1; "x" in row; has(X); dyn(X)`
	const others = `int(X); double(X); bool(X); bytes(X); timestamp(X); decimal(X, 2); -X; !X; X % 2; X + 1u;
		X - X; text(X); url(X); X in [1]; [X].join(",");
		true || sha256(X) == ""; false ? sha256(X) : ""; row.change("y", sha256(X)); row.?x.orValue(sha256(X));
		[{"x": "a"}].map(row, sha256(X)); [].map(v, sha256(X)); base64.encode(X); optional.of(X).hasValue()`
	for list, isComplete := range map[string]bool{found: true, others: false} {
		for part := range strings.SplitSeq(list, ";") {
			text := `row.with({"out": ` + strings.ReplaceAll(part, "X", "row.x") + `})`
			m, err := Compile(text, 1000)
			if err != nil {
				t.Errorf("%s: %v", text, err)
				continue
			}
			for _, value := range []any{true, int64(2), 2.5, "2", []byte("2"), time.Unix(2, 0)} {
				_, _, err := m.ApplyRow(t.Context(), &Change{Row: []Column{{Name: "x", Value: value}}})
				mismatches := NewTypeCheck(text).Mismatches(map[string]any{"x": value})
				fails := slices.ContainsFunc(mismatches, func(m Mismatch) bool { return m.Fails })
				if fails != (err != nil) && (fails || isComplete) {
					t.Errorf("%s with %T: the check finds %v, and the evaluation %v", text, value, mismatches, err)
				}
			}
		}
	}
}

// The leader checks users' expressions, so neither the advice on SQL nor the type check may panic.
func FuzzCheckExpression(f *testing.F) {
	for _, seed := range []string{
		`row.change("x", sha256(row.x))`, "row.é = 'a' AND\nrow.x NOT IN (1, 2)", `[row.x].map(row, -row.?x)`,
		`change()`, `row.change(1, 2, 3)`, `f()`, `{1: row["x"] % 2.5}`, "\xff IS NULL",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if _, err := Compile(text, 1000); err != nil && err.Error() == "" {
			t.Errorf("%q is refused without a cause", text)
		}
		for _, m := range NewTypeCheck(text).Mismatches(map[string]any{"x": int64(1)}) {
			if m.Cause == "" || m.Fix == "" {
				t.Errorf("%q gives %+v", text, m)
			}
		}
	})
}
