package planning

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
	"github.com/millrace/millrace/internal/pipeline/wording"
)

// addRemarks adds the remarks on the URL of a source or target. failed is true if its check has
// failed.
func (p *planRun) addRemarks(m stored.Member, failed bool) {
	var remarks []definition.Remark
	switch m.Role {
	case api.RoleSource:
		remarks = p.Sources[slices.Index(p.SourceNames(), m.Part)].Remarks
	case api.RoleTarget:
		remarks = p.Target(m.Part).Remarks
	}
	for _, r := range remarks {
		switch {
		case r.Insecure:
			p.add(api.SeverityError, m.Part, r.Finding)
		case failed || !r.Guess:
			p.add(api.SeverityWarning, m.Part, r.Finding)
		}
	}
}

// fieldsOfParts returns the field for each value that a problem's Part can have.
func fieldsOfParts(spec api.PipelineSpec) map[string]string {
	fields := map[string]string{}
	for _, name := range wording.TopLevelFields {
		fields[name] = name
	}
	for i, step := range definition.StepsOf(definition.AnySource, "", spec.Steps) {
		fields[step.Label] = definition.Item("steps", i)
	}
	for i, s := range spec.Sources {
		fields[cmp.Or(s.Name, api.RoleSource)] = definition.Item("sources", i)
	}
	for i, t := range spec.Targets {
		fields[definition.NameOf(t)] = definition.Item("targets", i)
		for j, step := range definition.StepsOf(definition.AnySource, definition.NameOf(t), t.Steps) {
			fields[step.Label] = definition.Item(definition.Item("targets", i)+".steps", j)
		}
	}
	return fields
}

// wordingOf returns the wording of a member. All its problems share it, because each of thousands of
// tables can have one.
func (p *planRun) wordingOf(m stored.Member) wording.Wording {
	if p.wordings == nil {
		p.wordings = map[string]wording.Wording{}
	}
	if _, ok := p.wordings[m.Name]; !ok {
		p.wordings[m.Name] = wording.NewWording(p.Spec, m)
	}
	return p.wordings[m.Name]
}

// finishProblems gives the errors without a field that of their part, and removes repeated problems.
func (p *planRun) finishProblems() {
	fields := fieldsOfParts(p.Spec)
	for i, problem := range p.out.Problems {
		if problem.Severity == api.SeverityError && problem.Field == "" {
			p.out.Problems[i].Field = fields[problem.Part]
		}
	}
	p.out.Problems = slices.CompactFunc(p.out.Problems, func(a, b api.PipelineProblem) bool {
		if a.Code == string(connectors.CodeInvalidConfig) { // a check repeats its message for each of its keys
			a.Field = b.Field
		}
		return a == b
	})
}

// AddLines begins the message of each problem that has a field with its line in the pipeline's file.
// Only a client can do so, because the cluster gets the spec without its text. Without a valid file it
// does nothing.
func AddLines(plan *api.PipelinePlan, file []byte) {
	root, err := definition.ParseDocument(file)
	w := definition.Walker{Lines: map[string]int{}, Visited: map[definition.Visit]bool{}}
	if err != nil || w.Check(root, reflect.TypeFor[api.PipelineSpec](), "") != nil {
		return
	}
	for i, p := range plan.Problems {
		if line := w.LineOf(p.Field); line > 0 {
			plan.Problems[i].Message = fmt.Sprintf("line %d: %s", line, p.Message)
		}
	}
}
