// What the SDK says over its wire. The contract as a whole is tested by the conformance kit, on the examples.
package millrace

import (
	"context"
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	transformv1 "github.com/millrace/millrace/proto/transform/v1"
)

// One process may serve several pipelines: each stream has settings of its own, defaults filled in, and Init refuses those of its stream only.
func TestConfigOfEachStream(t *testing.T) {
	t.Parallel()
	f := Function{
		Name: "f", Config: []ConfigKey{{Name: "column", Default: "email"}},
		Init: func(_ context.Context, c Config) error {
			if c["column"] == "id" {
				return errors.New("column may not be id")
			}
			return nil
		},
		Handle: func(ctx context.Context, r Record) ([]Record, error) {
			r.Value = []byte(ConfigOf(ctx)["column"])
			return []Record{r}, nil
		},
	}
	socket := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	s := grpc.NewServer()
	transformv1.RegisterTransformServer(s, &Server{Function: f})
	go func() { _ = s.Serve(l) }()
	defer s.Stop()
	conn, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	var streams []transformv1.Transform_ApplyClient
	for _, x := range []struct {
		config  map[string]string
		refused string
	}{{nil, ""}, {map[string]string{"column": "phone"}, ""}, {map[string]string{"column": "id"}, "column may not be id"}} {
		stream, err := transformv1.NewTransformClient(conn).Apply(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		streams = append(streams, stream)
		if err := stream.Send(&transformv1.ApplyRequest{Kind: &transformv1.ApplyRequest_Configure{Configure: &transformv1.Configure{Config: x.config}}}); err != nil {
			t.Fatal(err)
		}
		if answer, err := stream.Recv(); err != nil || answer.GetConfigured().GetError() != x.refused {
			t.Errorf("%v: %v, %v", x.config, answer, err)
		}
	}
	for i, want := range []string{"email", "phone"} {
		if err := streams[i].Send(&transformv1.ApplyRequest{Kind: &transformv1.ApplyRequest_Batch{Batch: &transformv1.Batch{Id: 1, Records: []*transformv1.Record{{}}}}}); err != nil {
			t.Fatal(err)
		}
		if answer, err := streams[i].Recv(); err != nil || string(answer.GetResult().GetResults()[0].GetRecords()[0].GetValue()) != want {
			t.Errorf("%v, %v; want %s", answer, err, want)
		}
	}
}

// A record that comes back as it was is kept, which saves its way back; one that was changed in place is not the same.
func TestKeeps(t *testing.T) {
	t.Parallel()
	in := func() *transformv1.Record {
		return &transformv1.Record{Key: []byte("k"), Value: []byte("value"), Topic: "t", TimestampMs: 5, Headers: []*transformv1.Header{{Key: "h", Value: []byte("v")}, {Key: "null"}}}
	}
	for name, x := range map[string]struct {
		change func(*Record)
		want   transformv1.Action
	}{
		"nothing":              {func(*Record) {}, transformv1.Action_ACTION_KEEP},
		"a copy":               {func(r *Record) { r.Value, r.TimestampMS = []byte("value"), 0 }, transformv1.Action_ACTION_KEEP},
		"value in place":       {func(r *Record) { r.Value[0] = 'V' }, transformv1.Action_ACTION_REPLACE},
		"key in place":         {func(r *Record) { r.Key[0] = 'K' }, transformv1.Action_ACTION_REPLACE},
		"header in place":      {func(r *Record) { r.Headers[0].Value[0] = 'V' }, transformv1.Action_ACTION_REPLACE},
		"header's name":        {func(r *Record) { r.Headers[0].Key = "other" }, transformv1.Action_ACTION_REPLACE},
		"header null, no more": {func(r *Record) { r.Headers[1].Value = []byte{} }, transformv1.Action_ACTION_REPLACE},
		"one header less":      {func(r *Record) { r.Headers = r.Headers[:1] }, transformv1.Action_ACTION_REPLACE},
		"null":                 {func(r *Record) { r.Value = nil }, transformv1.Action_ACTION_REPLACE},
		"topic":                {func(r *Record) { r.Topic = "other" }, transformv1.Action_ACTION_REPLACE},
		"time":                 {func(r *Record) { r.TimestampMS++ }, transformv1.Action_ACTION_REPLACE},
	} {
		s := &Server{Function: Function{Handle: func(_ context.Context, r Record) ([]Record, error) {
			x.change(&r)
			return []Record{r}, nil
		}}}
		var was original
		for range 2 { // memory is used again
			if got := s.one(t.Context(), in(), &was); got.Action != x.want {
				t.Errorf("%s: %v", name, got)
			}
		}
	}
}

// What a handler replaces or takes away is written so; what it leaves alone stays as it was, byte for byte.
func TestRowsReplaced(t *testing.T) {
	t.Parallel()
	const both, none = `{"data":[{"id":"1"},{"id":"2"}],"old":[{"id":"0"},{}],"type":"UPDATE"}`, `{"data":null,"old":[],"type":"INSERT"}`
	for _, x := range []struct {
		in, want string
		change   func(*Change)
	}{
		{both, both, func(*Change) {}},
		{none, none, func(*Change) {}},
		{both, `{"data":[{"id":"2"}],"old":null,"type":"UPDATE"}`, func(c *Change) { c.Rows, c.Old = c.Rows[1:], nil }},
		{both, `{"data":null,"old":[],"type":"UPDATE"}`, func(c *Change) { c.Rows, c.Old = nil, c.Old[:0] }},
		{
			`{"data":[{"id":"1"}],"table":"a","type":"UPDATE"}`, `{"data":[{"id":"1"}],"table":"b","type":"INSERT","database":"<d>"}`,
			func(c *Change) { c.Type, c.Database, c.Table = "INSERT", "<d>", "b" },
		},
		{
			`{"data":[{"id":"1","v":"2"}],"mysqlType":{"id":"int","v":"int"},"sqlType":{"id":4,"v":4},"type":"INSERT"}`,
			`{"data":[{"id":"x","v":"2"}],"mysqlType":{"v":"int","id":"varchar(9)"},"sqlType":{"v":4,"id":12},"type":"INSERT"}`,
			func(c *Change) { c.AddColumn("id", "varchar(9)", 12, func(*Row) string { return "x" }) },
		},
	} {
		c, err := Record{Value: []byte(x.in)}.Change()
		if err != nil {
			t.Fatal(err)
		}
		x.change(c)
		if got := string(c.Bytes()); got != x.want {
			t.Errorf("%s became %s, want %s", x.in, got, x.want)
		}
	}
}

// A reason that is not UTF-8 fails its record; it could not be sent as it is, which would break the stream.
func TestReasonNotUTF8(t *testing.T) {
	t.Parallel()
	bad := errors.New("no \xff")
	s := &Server{Function: Function{
		Init: func(context.Context, Config) error { return bad },
		Handle: func(_ context.Context, r Record) ([]Record, error) {
			if r.Value == nil {
				panic(bad)
			}
			return nil, bad
		},
	}}
	var was original
	got := []string{
		s.configure(t.Context()).Error,
		s.one(t.Context(), &transformv1.Record{Value: []byte{}}, &was).Reason,
		s.one(t.Context(), &transformv1.Record{}, &was).Reason,
	}
	if want := []string{"no \uFFFD", "no \uFFFD", "panic: no \uFFFD"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// As docker run -d and systemd start it, a function has /dev/null as standard input. It works until a signal ends it.
func TestService(t *testing.T) {
	t.Parallel()
	if os.Getenv("MILLRACE_LISTEN") != "" {
		Serve(Function{Name: "service"})
		return
	}
	for _, end := range []os.Signal{syscall.SIGTERM, os.Interrupt} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		address := l.Addr().String()
		_ = l.Close()
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestService$")
		cmd.Env = append(os.Environ(), "MILLRACE_LISTEN="+address)
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- cmd.Wait() }()
		conn, err := grpc.NewClient(address, grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		answered := make(chan error, 1)
		go func() {
			d, err := transformv1.NewTransformClient(conn).Describe(ctx, &transformv1.DescribeRequest{}, grpc.WaitForReady(true))
			if err == nil && d.Name != "service" {
				err = errors.New("it is " + d.Name)
			}
			answered <- err
		}()
		select {
		case err := <-ended:
			t.Fatalf("it has ended by itself: %v", err)
		case err := <-answered:
			if err != nil {
				t.Fatal(err)
			}
		}
		if err := cmd.Process.Signal(end); err != nil {
			t.Fatal(err)
		}
		if err := <-ended; err != nil {
			t.Errorf("%v: %v", end, err)
		}
		cancel()
		_ = conn.Close()
	}
}
