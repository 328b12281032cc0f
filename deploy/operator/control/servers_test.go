package control

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/go-logr/logr"
	"go.etcd.io/etcd/server/v3/embed"
	apiext "k8s.io/apiextensions-api/pkg/apis/apiextensions/v1"
	servertesting "k8s.io/apiextensions-apiserver/pkg/cmd/server/testing"
	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"
	ctrl "sigs.k8s.io/controller-runtime"
	"sigs.k8s.io/controller-runtime/pkg/cache"
	"sigs.k8s.io/controller-runtime/pkg/client"
	"sigs.k8s.io/controller-runtime/pkg/config"
	"sigs.k8s.io/controller-runtime/pkg/metrics/server"
	"sigs.k8s.io/yaml"

	"github.com/millrace/millrace/deploy/operator/v1alpha1"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/dev/testkit/port"
)

// The tests run against two real servers: the part of Kubernetes' API server that serves custom resources, with its
// etcd, in this process, and a Millrace node with its own broker.
var (
	kubernetes *rest.Config
	node       *api.Client
)

const root = "../../.."

func TestMain(m *testing.M) {
	os.Exit(with(m.Run))
}

func with(run func() int) int {
	dir, err := os.MkdirTemp("", "millrace-operator")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	log := slog.New(slog.DiscardHandler)
	if os.Getenv("OPERATOR_LOG") != "" {
		log = slog.New(slog.NewTextHandler(os.Stderr, nil))
	}
	ctrl.SetLogger(logr.FromSlogHandler(log.Handler()))
	klog.SetSlogLogger(log)

	started := make(chan func(), 1)
	go func() {
		stop, err := startNode(dir)
		if err != nil {
			fmt.Fprintln(os.Stderr, "start a Millrace node:", err)
		}
		started <- stop
	}()
	stopKubernetes, err := startKubernetes(dir)
	if stopNode := <-started; stopNode != nil {
		defer stopNode()
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "start the API server:", err)
		return 1
	}
	defer stopKubernetes()
	if node == nil {
		return 1
	}
	code := run()
	// Rights that no test used say nothing when only some tests ran.
	if code == 0 && flag.Lookup("test.run").Value.String() == "" && !testing.Short() {
		if err := checkRights(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	return code
}

// startNode builds and starts `millrace node`, with the versions of the main module.
func startNode(dir string) (func(), error) {
	program := filepath.Join(dir, "millrace")
	build := exec.Command("go", "build", "-o", program, "./millrace/cmd/millrace")
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		return nil, fmt.Errorf("%w\n%s", err, out)
	}
	first, err := port.Free(3)
	if err != nil {
		return nil, err
	}
	at := func(i int) string { return fmt.Sprintf("127.0.0.1:%d", first+i) }
	cmd := exec.Command(program, "node", "--data", filepath.Join(dir, "data"), "--rest", at(0), "--cluster", at(1),
		"--embedded-kafka", at(2))
	logs, err := os.Create(filepath.Join(dir, "node.log"))
	if err != nil {
		return nil, err
	}
	cmd.Stderr = logs
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	stop := func() {
		_ = cmd.Process.Signal(syscall.SIGKILL)
		_ = cmd.Wait()
		_ = logs.Close()
	}
	c := api.NewClient("http://" + at(0))
	for deadline := time.Now().Add(time.Minute); ; time.Sleep(50 * time.Millisecond) {
		err := c.Ready(context.Background())
		if err == nil {
			break
		}
		if time.Now().After(deadline) {
			text, _ := os.ReadFile(logs.Name())
			stop()
			return nil, fmt.Errorf("%w\n%s", err, text)
		}
	}
	node = c
	return stop, nil
}

// printer is the testing.T of the API server, which starts before any test.
type printer struct{}

func (printer) Errorf(format string, args ...any) { fmt.Fprintf(os.Stderr, format+"\n", args...) }
func (printer) Fatalf(format string, args ...any) { panic(fmt.Sprintf(format, args...)) }
func (printer) Logf(string, ...any)               {}

func startKubernetes(dir string) (func(), error) {
	c := embed.NewConfig()
	c.Dir, c.LogLevel, c.LogOutputs = filepath.Join(dir, "etcd"), "fatal", []string{filepath.Join(dir, "etcd.log")}
	c.UnsafeNoFsync = true
	any, err := url.Parse("http://127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	c.ListenClientUrls, c.AdvertiseClientUrls = []url.URL{*any}, []url.URL{*any}
	c.ListenPeerUrls, c.AdvertisePeerUrls = []url.URL{*any}, []url.URL{*any}
	c.InitialCluster = c.InitialClusterFromName(c.Name)
	etcd, err := embed.StartEtcd(c)
	if err != nil {
		return nil, err
	}
	<-etcd.Server.ReadyNotify()

	// The server asks the core API, which is not there, for Services.
	core := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/api/v1/services" {
			http.NotFound(w, r)
			return
		}
		w.Header().Set("Content-Type", "application/json")
		_, _ = io.WriteString(w, `{"kind":"ServiceList","apiVersion":"v1","metadata":{"resourceVersion":"1"},"items":[]}`)
	}))
	k := filepath.Join(dir, "kubeconfig")
	text := `{apiVersion: v1, kind: Config, current-context: c, contexts: [{name: c, context: {cluster: c, user: c}}],
clusters: [{name: c, cluster: {server: "` + core.URL + `"}}], users: [{name: c, user: {}}]}`
	if err := os.WriteFile(k, []byte(text), 0o600); err != nil {
		return nil, err
	}
	if err := giveCertificates(dir); err != nil {
		return nil, err
	}
	s, err := servertesting.StartTestServer(printer{}, nil, []string{
		"--etcd-servers=http://" + etcd.Clients[0].Addr().String(), "--authentication-skip-lookup",
		"--enable-priority-and-fairness=false",
		"--kubeconfig=" + k, "--authentication-kubeconfig=" + k, "--authorization-kubeconfig=" + k,
		"--disable-admission-plugins=NamespaceLifecycle,MutatingAdmissionWebhook,ValidatingAdmissionWebhook," +
			"ValidatingAdmissionPolicy,MutatingAdmissionPolicy",
	}, nil)
	if err != nil {
		return nil, err
	}
	kubernetes = rest.CopyConfig(s.ClientConfig)
	kubernetes.ContentType, kubernetes.AcceptContentTypes = "application/json", "application/json"
	kubernetes.QPS = -1
	stop := func() { s.TearDownFn(); etcd.Close(); core.Close() }
	if err := install(); err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// giveCertificates names a directory for the API server's certificate. By default it looks beside its source, which it
// does not find in programs that were built with -trimpath.
func giveCertificates(dir string) error {
	start := runtime.FuncForPC(reflect.ValueOf(servertesting.StartTestServer).Pointer())
	source, _ := start.FileLine(start.Entry())
	if err := os.MkdirAll(filepath.Join(dir, "server", filepath.Dir(source), "testdata"), 0o700); err != nil {
		return err
	}
	return errors.Join(os.Setenv("TEST_SRCDIR", dir), os.Setenv("TEST_WORKSPACE", "server"))
}

// leases stands in for the kind by which managers agree who works.
const leases = `
metadata:
  name: leases.coordination.k8s.io
  annotations: {api-approved.kubernetes.io: "unapproved, a test"}
spec:
  group: coordination.k8s.io
  scope: Namespaced
  names: {kind: Lease, listKind: LeaseList, plural: leases, singular: lease}
  versions:
    - name: v1
      served: true
      storage: true
      schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}
`

// install creates the chart's CRDs, and waits until the server takes objects of their kinds.
func install() error {
	s := Scheme()
	if err := apiext.AddToScheme(s); err != nil {
		return err
	}
	kube, err := client.New(kubernetes, client.Options{Scheme: s, Mapper: mapper()})
	if err != nil {
		return err
	}
	files, err := filepath.Glob(root + "/deploy/helm/files/crds/*.yaml")
	if err != nil || len(files) == 0 {
		return fmt.Errorf("no CRDs in the chart: %w", err)
	}
	texts := [][]byte{[]byte(leases)}
	for _, f := range files {
		text, err := os.ReadFile(f)
		if err != nil {
			return err
		}
		texts = append(texts, text)
	}
	for _, text := range texts {
		var crd apiext.CustomResourceDefinition
		if err := yaml.UnmarshalStrict(text, &crd); err != nil {
			return err
		}
		if err := kube.Create(context.Background(), &crd); err != nil {
			return fmt.Errorf("%s: %w", crd.Name, err)
		}
		list := &unstructured.UnstructuredList{}
		list.SetGroupVersionKind(schema.GroupVersionKind{
			Group: crd.Spec.Group, Version: crd.Spec.Versions[0].Name, Kind: crd.Spec.Names.ListKind,
		})
		for deadline := time.Now().Add(20 * time.Second); ; time.Sleep(50 * time.Millisecond) {
			if err = kube.List(context.Background(), list); err == nil {
				break
			}
			if time.Now().After(deadline) {
				return fmt.Errorf("%s is not served: %w", crd.Name, err)
			}
		}
	}
	return nil
}

// mapper knows the kinds: the server has no discovery.
func mapper() meta.RESTMapper {
	m := meta.NewDefaultRESTMapper(nil)
	for _, k := range []string{"Connector", "ConnectorList", "Function", "FunctionList", "Pipeline", "PipelineList"} {
		m.Add(v1alpha1.GroupVersion.WithKind(k), meta.RESTScopeNamespace)
	}
	m.Add(schema.GroupVersionKind{Group: "coordination.k8s.io", Version: "v1", Kind: "Lease"}, meta.RESTScopeNamespace)
	m.Add(apiext.SchemeGroupVersion.WithKind("CustomResourceDefinition"), meta.RESTScopeRoot)
	return m
}

// gate stands between the operator and the node: it counts requests and can cut the way.
type gate struct {
	*httptest.Server
	mu    sync.Mutex
	cut   bool
	calls map[string]int
	// passing are answers by path. Each is given once, instead of the node's.
	passing map[string][]string
}

func newGate(t testing.TB) *gate {
	t.Helper()
	to, err := url.Parse(node.URL)
	if err != nil {
		t.Fatal(err)
	}
	g := &gate{calls: map[string]int{}}
	proxy := httputil.NewSingleHostReverseProxy(to)
	proxy.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	g.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		g.mu.Lock()
		cut := g.cut
		g.calls[r.Method+" "+r.URL.Path]++
		answers := g.passing[r.URL.Path]
		if len(answers) > 0 {
			g.passing[r.URL.Path] = answers[1:]
		}
		g.mu.Unlock()
		if len(answers) > 0 {
			w.Header().Set("Content-Type", "application/json")
			_, _ = w.Write([]byte(answers[0]))
			return
		}
		if cut {
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(g.Close)
	return g
}

func (g *gate) set(cut bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cut = cut
}

func (g *gate) count(call string) int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.calls[call]
}

// changes counts the requests of each kind that change something and name the connector or function.
func (g *gate) changes(name string) map[string]int {
	g.mu.Lock()
	defer g.mu.Unlock()
	out := map[string]int{}
	for call, n := range g.calls {
		if !strings.HasPrefix(call, "GET ") && (strings.Contains(call, "/"+name) || call == "POST /connectors") {
			out[call] = n
		}
	}
	return out
}

// place is a namespace with an operator of its own, so that tests run beside each other.
type place struct {
	t    testing.TB
	ns   string
	kube client.Client
	gate *gate
	stop func()
	opt  Options
}

var used = struct {
	sync.Mutex
	n int
}{}

func newPlace(t testing.TB) *place {
	t.Helper()
	used.Lock()
	used.n++
	p := &place{t: t, ns: fmt.Sprintf("ns%d", used.n), gate: newGate(t)}
	used.Unlock()
	kube, err := client.New(kubernetes, client.Options{Scheme: Scheme(), Mapper: mapper()})
	if err != nil {
		t.Fatal(err)
	}
	p.kube = kube
	p.opt = Options{Every: 200 * time.Millisecond, Patience: 3 * time.Second}
	return p
}

// name makes a name that no other test has.
func (p *place) name(s string) string { return p.ns + "-" + s }

// start runs an operator until stop or the end of the test.
func (p *place) start() *place {
	p.t.Helper()
	p.stop = p.operator(ctrl.Options{})
	return p
}

func (p *place) operator(o ctrl.Options) (stop func()) {
	p.t.Helper()
	c, err := Reach{URL: p.gate.URL}.Client(slog.New(slog.DiscardHandler))
	if err != nil {
		p.t.Fatal(err)
	}
	p.opt.Rest = c
	o.Scheme, o.Metrics = Scheme(), server.Options{BindAddress: "0"}
	o.MapperProvider = func(*rest.Config, *http.Client) (meta.RESTMapper, error) { return mapper(), nil }
	o.Cache.DefaultNamespaces = map[string]cache.Config{p.ns: {}}
	o.Controller = config.Controller{SkipNameValidation: new(true)}
	o.LeaderElectionNamespace = p.ns
	m, err := ctrl.NewManager(recorded(), o)
	if err != nil {
		p.t.Fatal(err)
	}
	if err := Add(m, p.opt); err != nil {
		p.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- m.Start(ctx) }()
	var once sync.Once
	stop = func() {
		once.Do(func() {
			cancel()
			if err := <-done; err != nil && !errors.Is(err, context.Canceled) {
				p.t.Errorf("the operator ended with %v", err)
			}
		})
	}
	p.t.Cleanup(stop)
	return stop
}

// recorded returns the way to the API server on which requests are noted.
func recorded() *rest.Config {
	c := rest.CopyConfig(kubernetes)
	c.Wrap(asked.wrap)
	return c
}

// asked has what operators of all tests asked Kubernetes for: "verb group/resource".
var asked = &requests{seen: map[string]bool{}}

type requests struct {
	sync.Mutex
	seen map[string]bool
}

func (a *requests) wrap(next http.RoundTripper) http.RoundTripper {
	return trip(func(r *http.Request) (*http.Response, error) {
		a.note(r)
		return next.RoundTrip(r)
	})
}

type trip func(*http.Request) (*http.Response, error)

func (f trip) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func (a *requests) note(r *http.Request) {
	// /apis/GROUP/VERSION/namespaces/NS/RESOURCE/NAME/SUBRESOURCE; the core API is /api/VERSION/…
	parts := strings.Split(strings.Trim(r.URL.Path, "/"), "/")
	group := ""
	if parts[0] == "apis" {
		group, parts = parts[1], parts[1:]
	}
	parts = parts[2:]
	if len(parts) > 2 && parts[0] == "namespaces" {
		parts = parts[2:]
	}
	resource, named := parts[0], len(parts) > 1
	if len(parts) > 2 {
		resource += "/" + parts[2]
	}
	verb := map[string]string{"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}[r.Method]
	switch {
	case verb != "":
	case r.URL.Query().Get("watch") != "":
		verb = "watch"
	case named:
		verb = "get"
	default:
		verb = "list"
	}
	a.Lock()
	defer a.Unlock()
	a.seen[verb+" "+group+"/"+resource] = true
}

func (a *requests) list() []string {
	a.Lock()
	defer a.Unlock()
	return slices.Sorted(maps.Keys(a.seen))
}
