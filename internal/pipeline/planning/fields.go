package planning

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"sync"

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
		case r.Insecure && p.Action == api.PlanCreate:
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

func (p *planRun) wordingOf(m stored.Member) wording.Wording {
	tables := sync.OnceValue(func() map[string]bool {
		names := map[string]bool{}
		for _, name := range p.Spec.Tables {
			names[name] = true
		}
		for _, t := range p.out.Tables {
			names[t.Table] = true
			for _, c := range t.Copies {
				names[c.Name] = true
			}
		}
		return names
	})
	return wording.NewWording(p.Spec, m, func(name string) bool { return tables()[name] })
}

// rewriteProblems puts the problems that have no field yet into the file's words. Errors get the field
// of their part. It also removes repeated problems.
func (p *planRun) rewriteProblems() {
	fields, wordings := fieldsOfParts(p.Spec), map[string]wording.Wording{}
	for _, m := range p.Next.Members {
		wordings[m.Name] = p.wordingOf(m)
	}
	for i, problem := range p.out.Problems {
		if problem.Field != "" {
			continue
		}
		if m := p.Next.End(problem.Part); m.Name != "" {
			problem = wordings[m.Name].RewriteProblem(problem)
		}
		if problem.Severity == api.SeverityError {
			problem.Field = fields[problem.Part]
		}
		p.out.Problems[i] = problem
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
