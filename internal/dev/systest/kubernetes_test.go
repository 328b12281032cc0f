package systest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// Docs: the commands and manifests of kubernetes.md work on Kubernetes' real control plane, under the restricted pod
// policy and with the chart's access rules. It has no machines, so the test runs the operator's pods, and a node stands
// in for the StatefulSets.
func TestGuideKubernetes(t *testing.T) {
	g := newKubernetesGuide(t)
	g.run("kubectl create namespace")
	g.waitForPods("coordinator", 3)
	g.waitForPods("worker", 2)
	g.run("kubectl --namespace=millrace port-forward")
	g.run("helm upgrade")
	operator := g.runPod("operator", "--url="+g.cluster.URL, "--home=millrace", "--metrics=0", "--health=0")

	g.apply("Connector")
	g.run("kubectl --namespace=millrace wait")
	g.shell("millrace connector status shop | grep RUNNING")
	g.apply("Function")
	g.shell("kubectl -n millrace wait --for=condition=Accepted functions.millrace.github.io/mask-emails")
	g.run("kubectl --namespace=millrace annotate")
	g.shell("kubectl -n millrace wait --for=jsonpath='{.status.lastRequest}' connectors.millrace.github.io/shop")
	g.shell("kubectl -n millrace delete --timeout=1m connectors.millrace.github.io/shop")
	if list := g.shell("millrace connector list"); strings.Contains(list, "shop") {
		t.Errorf("the resource is deleted, but not its connector:\n%s", list)
	}
	g.apply("Connector")
	g.run("kubectl --namespace=millrace wait")
	if err := operator.Process.Kill(); err != nil {
		t.Fatal(err)
	}

	// Without an operator, the guide's command releases the resources.
	const finalizers = "kubectl -n millrace get connectors.millrace.github.io,functions.millrace.github.io " +
		"-o jsonpath='{.items[*].metadata.finalizers[*]}'"
	held := strings.Fields(g.shell(finalizers))
	if len(held) != 2 {
		t.Fatalf("finalizers %q, want one for each resource", held)
	}
	g.run("kubectl get connectors")
	if left := g.shell(finalizers); left != "" {
		t.Errorf("finalizers are left after the guide's command: %s", left)
	}

	// The hook of helm uninstall does the same, with its own account.
	g.shell(`kubectl -n millrace patch connectors.millrace.github.io/shop --type=merge ` +
		`-p '{"metadata":{"finalizers":["` + held[0] + `"]}}'`)
	uninstall := g.command("helm uninstall millrace --namespace=millrace")
	testkit.Background(t, uninstall)
	if err := g.runPod("operator-release").Wait(); err != nil {
		t.Fatalf("the hook's program: %v", err)
	}
	g.shell(`kubectl -n millrace patch pod/` + g.waitForPods("operator-release", 1)[0] +
		` --subresource=status --type=merge -p '{"status":{"phase":"Succeeded"}}'`)
	if err := uninstall.Wait(); err != nil {
		t.Fatalf("helm uninstall: %v", err)
	}
	if left := g.shell(finalizers); left != "" {
		t.Errorf("finalizers are left after helm uninstall: %s", left)
	}
	g.shell("kubectl -n millrace get connectors.millrace.github.io/shop && millrace connector status shop")

	g.checkForeignKinds()
	for _, block := range g.blocks {
		if block[1] == "sh" && !g.ran[block[2]] {
			t.Errorf("this block of the guide was not run:\n%s", block[2])
		}
	}
}

// kubernetesGuide does what kubernetes.md says.
type kubernetesGuide struct {
	t       *testing.T
	kube    *testkit.Kubernetes
	cluster fleet.Cluster
	dir     string
	blocks  [][]string // of codeBlock
	ran     map[string]bool
	local   *strings.Replacer
}

func newKubernetesGuide(t *testing.T) *kubernetesGuide {
	t.Helper()
	page, err := os.ReadFile("../../../docs/guides/kubernetes.md")
	if err != nil {
		t.Fatal(err)
	}
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	maria := testkit.MariaDB(t)
	db, name := testkit.Database(t, maria)
	if _, err := db.ExecContext(t.Context(), "CREATE TABLE orders (id int PRIMARY KEY)"); err != nil {
		t.Fatal(err)
	}
	g := &kubernetesGuide{
		t: t, kube: testkit.NewKubernetes(t), dir: t.TempDir(),
		blocks: codeBlock.FindAllStringSubmatch(string(page), -1), ran: map[string]bool{},
		local: strings.NewReplacer(
			"mysql.shop.svc", maria.Host(), "port: 3306", "port: "+maria.Port(), "shop.orders", name+".orders",
			"mask-emails.shop.svc:9000", testkit.FreePort(t),
			// Forwarding needs a pod that runs. MILLRACE_URL leads to the node instead.
			"port-forward svc/millrace 8083 &", "get svc/millrace -o jsonpath='{.spec.ports[*].port}' | grep 8083",
		),
	}
	_, g.cluster = nodesWithEnv(t, []string{"SHOP_PASSWORD=" + maria.Password}, 1, "--brokers", embeddedBroker(t))
	g.shell(fmt.Sprintf("go -C %[1]q/deploy/operator build -o %[2]q/operator . && helm package %[1]q/deploy/helm",
		root, g.dir))
	return g
}

// checkForeignKinds has the API server check the chart's objects for KEDA and cert-manager with their makers' schemas.
func (g *kubernetesGuide) checkForeignKinds() {
	g.t.Helper()
	chart, err := filepath.Abs("../../../deploy/helm")
	if err != nil {
		g.t.Fatal(err)
	}
	for _, c := range []struct{ module, schemas, template, values string }{
		{
			"github.com/kedacore/keda/v2@v2.19.0", "config/crd/bases/keda.sh_{scaledobjects,triggerauthentications}.yaml",
			"autoscaling.yaml", "autoscaling.yaml",
		},
		{
			"github.com/cert-manager/cert-manager@v1.21.3", "deploy/crds/cert-manager.io_certificates.yaml",
			"certificates.yaml", "cert-manager.yaml",
		},
	} {
		dir := g.shell("go mod download "+c.module+" && go env GOMODCACHE") + "/" + c.module
		g.shell(fmt.Sprintf(`for f in %q/%s; do kubectl create -f "$f"; done`, dir, c.schemas))
		g.shell(fmt.Sprintf("helm template it %[1]q -f %[1]q/tests/%s -s templates/%s >objects.yaml",
			chart, c.values, c.template))
		testkit.Eventually(g.t, time.Minute, "the server accepts "+c.template, func() error {
			apply := g.command("kubectl apply --dry-run=server --validate=strict -f objects.yaml")
			if out, err := apply.CombinedOutput(); err != nil {
				return fmt.Errorf("%w: %s", err, out)
			}
			return nil
		})
	}
}

func (g *kubernetesGuide) command(script string) *exec.Cmd {
	cmd := exec.CommandContext(g.t.Context(), "bash", "-eo", "pipefail", "-c", script)
	cmd.Dir = g.dir
	cmd.Env = append(os.Environ(), "KUBECONFIG="+g.kube.Admin, "KUBECACHEDIR="+filepath.Join(g.dir, "cache"),
		"MILLRACE_URL="+g.cluster.URL, "PATH="+filepath.Dir(bin)+":"+g.kube.Bin+":"+os.Getenv("PATH"))
	return cmd
}

// shell runs a script, and returns its standard output.
func (g *kubernetesGuide) shell(script string) string {
	g.t.Helper()
	var stderr strings.Builder
	cmd := g.command(script)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		g.t.Fatalf("%s\n%v\n%s%s", script, err, out, stderr.String())
	}
	return strings.TrimSpace(string(out))
}

// block returns the guide's code block that begins with a text.
func (g *kubernetesGuide) block(begins string) string {
	g.t.Helper()
	i := slices.IndexFunc(g.blocks, func(b []string) bool { return strings.HasPrefix(b[2], begins) })
	if i < 0 {
		g.t.Fatalf("no block of the guide begins with %q", begins)
	}
	g.ran[g.blocks[i][2]] = true
	return g.local.Replace(g.blocks[i][2])
}

func (g *kubernetesGuide) run(begins string) {
	g.t.Helper()
	g.t.Log(g.shell(g.block(begins)))
}

func (g *kubernetesGuide) apply(kind string) {
	g.t.Helper()
	g.shell("kubectl apply -f - <<'END'\n" + g.block("apiVersion: millrace.github.io/v1alpha1\nkind: "+kind) + "END")
}

// waitForPods returns the names of a component's pods. A pod exists only if admission has accepted it.
func (g *kubernetesGuide) waitForPods(component string, want int) (names []string) {
	g.t.Helper()
	testkit.Eventually(g.t, time.Minute, "the pods of "+component, func() error {
		names = strings.Fields(g.shell("kubectl -n millrace get pods -o jsonpath='{.items[*].metadata.name}' " +
			"-l app.kubernetes.io/component=" + component))
		if len(names) != want {
			return fmt.Errorf("%q, want %d\n%s", names, want, g.shell("kubectl -n millrace events --types=Warning"))
		}
		return nil
	})
	return names
}

// runPod starts the operator with the arguments and the account of a component's pod. Later flags replace earlier ones.
func (g *kubernetesGuide) runPod(component string, flags ...string) *exec.Cmd {
	g.t.Helper()
	spec := strings.Fields(g.shell("kubectl -n millrace get pod/" + g.waitForPods(component, 1)[0] +
		" -o jsonpath='{.spec.serviceAccountName} {.spec.containers[0].args[*]}'"))
	account, args := spec[0], spec[1:]
	cmd := exec.CommandContext(g.t.Context(), filepath.Join(g.dir, "operator"), append(args, flags...)...)
	token := g.shell("kubectl -n millrace create token " + account)
	cmd.Env = []string{"KUBECONFIG=" + g.kube.Config(g.t, account, token)}
	testkit.Background(g.t, cmd)
	return cmd
}
