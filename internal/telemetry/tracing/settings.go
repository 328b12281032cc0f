package tracing

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
)

const (
	defaultService = "millrace"
	protocolHTTP   = "http/protobuf"
	protocolGRPC   = "grpc"
	// A variable with tracesPrefix overrides the one with exporterPrefix.
	exporterPrefix = "OTEL_EXPORTER_OTLP_"
	tracesPrefix   = exporterPrefix + "TRACES_"
)

// settings has the variables that the OpenTelemetry library leaves to its caller. It also checks
// those for which the library would fall back to localhost, or to sampling everything.
type settings struct {
	// endpoint is nil if tracing is off.
	endpoint *url.URL
	protocol string
	// hasSampler is true if OTEL_TRACES_SAMPLER replaces the default limits.
	hasSampler bool
}

func readSettings(getenv func(string) string) (s settings, err error) {
	option := func(name string) string {
		return cmp.Or(strings.TrimSpace(getenv(tracesPrefix+name)), strings.TrimSpace(getenv(exporterPrefix+name)))
	}
	exporters := strings.Split(strings.ReplaceAll(cmp.Or(getenv("OTEL_TRACES_EXPORTER"), "otlp"), " ", ""), ",")
	isDisabled := strings.EqualFold(getenv("OTEL_SDK_DISABLED"), "true") || !slices.Contains(exporters, "otlp")
	if isDisabled || option("ENDPOINT") == "" {
		return s, nil
	}
	endpoint, err := url.Parse(option("ENDPOINT"))
	if err != nil || endpoint.Host == "" || endpoint.Scheme != "http" && endpoint.Scheme != "https" {
		return s, errors.New("the OTLP endpoint must be a URL such as http://collector:4318")
	}
	protocol := cmp.Or(option("PROTOCOL"), protocolHTTP)
	if protocol != protocolHTTP && protocol != protocolGRPC {
		return s, fmt.Errorf("the OTLP protocol is %q: use %s or %s", protocol, protocolHTTP, protocolGRPC)
	}
	sampler, hasSampler := strings.ToLower(strings.TrimSpace(getenv("OTEL_TRACES_SAMPLER"))), true
	switch strings.TrimPrefix(sampler, "parentbased_") {
	case "always_on", "always_off":
	case "traceidratio":
		ratio, err := strconv.ParseFloat(strings.TrimSpace(getenv("OTEL_TRACES_SAMPLER_ARG")), 64)
		if isValid := err == nil && ratio >= 0 && ratio <= 1; !isValid {
			return s, errors.New("OTEL_TRACES_SAMPLER_ARG must be a number from 0 to 1")
		}
	default:
		if sampler != "" {
			return s, fmt.Errorf("OTEL_TRACES_SAMPLER is %q: remove it, or use parentbased_traceidratio", sampler)
		}
		hasSampler = false
	}
	return settings{endpoint: endpoint, protocol: protocol, hasSampler: hasSampler}, nil
}

// FunctionEnv returns a function's own variables, with defaults that lead its spans to the node's
// collector. Functions are users' code, so they get no headers, client keys or URLs with secrets.
// A function that names its own endpoint gets no defaults.
func FunctionEnv(own map[string]string) map[string]string {
	t := current.Load()
	if t == nil || own[exporterPrefix+"ENDPOINT"] != "" || own[tracesPrefix+"ENDPOINT"] != "" {
		return own
	}
	env := map[string]string{
		"OTEL_SERVICE_NAME": cmp.Or(os.Getenv("OTEL_SERVICE_NAME"), defaultService) + "-function",
		// Otherwise a handler would start a trace for each change that is not sampled.
		"OTEL_TRACES_SAMPLER":       "parentbased_always_off",
		exporterPrefix + "PROTOCOL": t.protocol,
	}
	names := []string{"OTEL_RESOURCE_ATTRIBUTES", "OTEL_BSP_SCHEDULE_DELAY"}
	for _, option := range []string{"ENDPOINT", "INSECURE", "CERTIFICATE", "COMPRESSION", "TIMEOUT"} {
		names = append(names, exporterPrefix+option, tracesPrefix+option)
	}
	for _, name := range names {
		value := os.Getenv(name)
		mayHaveSecret := strings.HasSuffix(name, "_ENDPOINT") && strings.ContainsAny(value, "@?")
		if value != "" && !mayHaveSecret {
			env[name] = value
		}
	}
	maps.Copy(env, own)
	return env
}
