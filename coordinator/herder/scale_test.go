package herder

import (
	"encoding/json"
	"strings"
	"testing"

	_ "github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	commandv1 "github.com/millrace/millrace/proto/command/v1"
)

func TestRescale(t *testing.T) {
	t.Parallel()
	f := &commandv1.Function{}
	for _, step := range [][2]string{
		{`{}`, `{"min":1,"max":1}`},
		{`{"auto":true,"max_calls":8}`, `{"min":0,"max":256,"auto":true,"max_calls":8}`},
		{`{"auto":false,"max_calls":0,"max_rate":0.5}`, `{"min":1,"max":1,"max_rate":0.5}`},
		{`{"auto":true,"max":256,"min":2,"max_rate":0}`, `{"min":2,"max":256,"auto":true}`},
		{`{"max":4}`, `{"min":2,"max":4}`},
		{`{"max":65}`, "no more than 64"},
		{`{"max_rate":-1}`, "function.calls.per.second"},
	} {
		var in api.FunctionScale
		if err := json.Unmarshal([]byte(step[0]), &in); err != nil {
			t.Fatal(err)
		}
		err := rescale(f, &in)
		scale := scaleOf(f.Scale)
		scale.IdleTimeoutMS, scale.DrainTargetMS = nil, nil
		got, _ := json.Marshal(scale)
		if err != nil {
			got = []byte(err.Error())
		}
		if !strings.Contains(string(got), step[1]) {
			t.Errorf("%s: got %s, want %s", step[0], got, step[1])
		}
	}
}
