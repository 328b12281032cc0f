package pipeline

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"sync"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/api"
)

var topLevelFields, _ = fieldsOf(reflect.TypeFor[api.PipelineSpec]())

func isTopLevel(field string) bool { return slices.Contains(topLevelFields, field) }

// fieldsOfParts returns the field for each value that a problem's Part can have.
func fieldsOfParts(spec api.PipelineSpec) map[string]string {
	fields := map[string]string{}
	for _, name := range topLevelFields {
		fields[name] = name
	}
	for i, step := range stepsOf(anySource, "", spec.Steps) {
		fields[step.Label] = item("steps", i)
	}
	for i, s := range spec.Sources {
		fields[cmp.Or(s.Name, api.RoleSource)] = item("sources", i)
	}
	for i, t := range spec.Targets {
		fields[nameOf(t)] = item("targets", i)
		for j, step := range stepsOf(anySource, nameOf(t), t.Steps) {
			fields[step.Label] = item(item("targets", i)+".steps", j)
		}
	}
	return fields
}

// connectorOf returns the source or sink with a name in the spec, or the zero Member.
func (p *Pipeline) connectorOf(part string) Member {
	for _, m := range p.Members {
		if m.Part == part && m.Role != api.RoleStep {
			return m
		}
	}
	return Member{}
}

func (p *planner) wordingOf(m Member) wording {
	tables := sync.OnceValue(func() map[string]bool {
		names := map[string]bool{}
		for _, name := range p.spec.Tables {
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
	return newWording(p.spec, m, func(name string) bool { return tables()[name] })
}

// rewriteProblems puts the problems that have no field yet into the file's words. Errors get the field
// of their part. It also removes repeated problems.
func (p *planner) rewriteProblems() {
	fields, wordings := fieldsOfParts(p.spec), map[string]wording{}
	for _, m := range p.next.Members {
		wordings[m.Name] = p.wordingOf(m)
	}
	for i, problem := range p.out.Problems {
		if problem.Field != "" {
			continue
		}
		if m := p.next.connectorOf(problem.Part); m.Name != "" {
			problem = wordings[m.Name].rewriteProblem(problem)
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
	root, err := parseDocument(file)
	w := walker{lines: map[string]int{}, visited: map[visit]bool{}}
	if err != nil || w.check(root, reflect.TypeFor[api.PipelineSpec](), "") != nil {
		return
	}
	for i, p := range plan.Problems {
		if line := w.lineOf(p.Field); line > 0 {
			plan.Problems[i].Message = fmt.Sprintf("line %d: %s", line, p.Message)
		}
	}
}
