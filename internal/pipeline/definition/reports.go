package definition

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
)

// The reports of a pipeline's functions pass through a topic. A second pipeline, the carrier, reads it
// as a source of records, so its targets need no code of their own. The owner's requests include it.

const (
	CarrierSuffix = "-reports"
)

// ReportsTopic names the topic to which a pipeline's functions report.
func ReportsTopic(topicPrefix, pipeline string) string { return topicPrefix + pipeline + ".reports" }

// CarrierSpec returns the pipeline that carries the reports of a spec.
func CarrierSpec(spec api.PipelineSpec, topicPrefix string) api.PipelineSpec {
	return api.PipelineSpec{
		Name: spec.Name + CarrierSuffix, Targets: spec.Reports,
		Sources: []api.PipelineSource{{
			Name: "reports", URL: "kafka:///" + ReportsTopic(topicPrefix, spec.Name), Key: []string{transform.ReportKey},
			Table: strings.ReplaceAll(spec.Name, "-", "_") + "_reports",
		}},
	}
}

// IsCarrier reports whether a spec has the form of a CarrierSpec.
func IsCarrier(spec api.PipelineSpec) bool {
	owner, hasSuffix := strings.CutSuffix(spec.Name, CarrierSuffix)
	return hasSuffix && len(spec.Sources) == 1 && strings.HasSuffix(spec.Sources[0].URL, ReportsTopic("", owner))
}

func checkReports(spec api.PipelineSpec) error {
	if len(spec.Reports) == 0 {
		return nil
	}
	if !slices.ContainsFunc(spec.Targets, func(t api.PipelineTarget) bool {
		return t.Function != "" || strings.HasPrefix(t.URL, FunctionScheme+":")
	}) {
		return invalid("reports", "only functions among the targets can report, and the pipeline has none")
	}
	if !nameForm.MatchString(spec.Name + CarrierSuffix) {
		return invalid("pipeline", "with reports, the name must leave room for %s", CarrierSuffix)
	}
	return each("reports", spec.Reports, (&Definition{Spec: CarrierSpec(spec, "")}).AddTarget)
}
