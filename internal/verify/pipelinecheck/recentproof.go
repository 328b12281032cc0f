package pipelinecheck

import "github.com/millrace/millrace/internal/api"

// showKeyDifference replaces the result of the latest sweep by a difference among changed keys.
func (e *entry) showKeyDifference(found api.TableProof) {
	if e.Swept == nil { // otherwise Proof is from an earlier attempt of the check
		e.Swept = new(e.Proof)
	}
	found.Rows, found.EqualUnixMS, found.LastRepair = e.Proof.Rows, e.Proof.EqualUnixMS, e.Proof.LastRepair
	found.OnlyChanges, found.WholeBecause = true, ""
	e.Proof = found
}

// restoreSweep undoes showKeyDifference, unless a sweep has ended since. repair may be nil.
func (e *entry) restoreSweep(repair *api.TableRepair) {
	if e.Swept != nil {
		e.Proof, e.Swept = *e.Swept, nil
	}
	if repair != nil {
		e.Proof.LastRepair = repair
	}
}
