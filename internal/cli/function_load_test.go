package cli

import (
	"bytes"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/millrace/millrace/internal/api"
)

func TestLoadShowsZeroInstances(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	showPipelineFunctions(&out, []api.PipelineFunction{{Function: "ship", Step: "target"}, {Step: "hook"}})
	want := "function ship (target): backlog 0, calls in flight 0, instances 0\nhook: backlog 0, calls in flight 0\n"
	if out.String() != want {
		t.Errorf("got %q, want %q", &out, want)
	}
}

func TestFunctionCommandsNameWhatIsMissing(t *testing.T) {
	t.Parallel()
	empty := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/functions") {
			_, _ = w.Write([]byte("[]"))
			return
		}
		http.Error(w, `{"error_code":404,"message":"not found"}`, http.StatusNotFound)
	}))
	defer empty.Close()
	for command, want := range map[string]string{
		"deploy":      "deploy needs NAME",
		"deploy ship": "add --dir",
		"usage ship":  "no function, pipeline or connector is named ship",
	} {
		var out bytes.Buffer
		Main(strings.Fields("function "+command+" --url "+empty.URL), nil, &out, &out)
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s printed %q, want %q", command, &out, want)
		}
	}
}
