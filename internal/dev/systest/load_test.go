package systest

import (
	"bytes"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// A thousand connectors: 200 creates a second, kept up for all of them, and the list with everything in it within 200 ms.
func TestThousandConnectors(t *testing.T) {
	const total, clients = 1000, 8
	// A long lease: on a machine that others keep busy the node must not lose its thousand units on the way, which is not what this is about.
	f, c := nodes(t, 1, "--brokers", embeddedBroker(t), "--lease-ms", "20000", "--heartbeat-ms", "1000")
	url := f.Nodes[0].REST
	dir := t.TempDir()
	httpc := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: clients}}
	defer httpc.CloseIdleConnections()
	began := time.Now()
	var g errgroup.Group
	for i := range clients {
		g.Go(func() error {
			for n := i; n < total; n += clients {
				body := fmt.Sprintf(`{"name":"c%04d","initial_state":"PAUSED","config":{"connector.class":"file","topics":"t%d","file.path":%q}}`, n, n, dir)
				resp, err := httpc.Post(url+"/connectors", "application/json", strings.NewReader(body))
				if err != nil {
					return err
				}
				b, err := io.ReadAll(resp.Body)
				_ = resp.Body.Close()
				if err != nil || resp.StatusCode != http.StatusCreated {
					return fmt.Errorf("create c%04d: %d %s %w", n, resp.StatusCode, b, err)
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	took, cpu := time.Since(began), processorTime(t, f.Nodes[0].PID())
	rate, each := total/took.Seconds(), cpu/total
	t.Logf("%d creates in %v: %.0f/s, %v of processor time each", total, took.Round(time.Millisecond), rate, each)
	// On a machine that others keep busy the rate says little; then what it takes must not be more than two processors.
	if rate < 200 && each > 2*time.Second/200 {
		t.Errorf("%.0f creates a second, want 200; each takes %v of processor time", rate, each)
	}
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	testkit.Eventually(t, 2*time.Minute, "all of them are paused, with their task", func() error {
		all, err := c.Expanded(ctx)
		if err != nil {
			return err
		}
		for name, e := range all {
			if e.Status.Connector.State != "PAUSED" || len(e.Status.Tasks) != 1 || e.Status.Tasks[0].State != "PAUSED" {
				return fmt.Errorf("%s: %+v", name, e.Status)
			}
		}
		if len(all) != total {
			return fmt.Errorf("%d connectors", len(all))
		}
		return nil
	})
	t.Logf("all at rest after %v", time.Since(began).Round(time.Millisecond))
	var times []time.Duration
	cpu = processorTime(t, f.Nodes[0].PID())
	for range 21 {
		began := time.Now()
		if status, body := do(t, url, "GET", "/connectors?expand=status&expand=info", "", ""); status != http.StatusOK || strings.Count(body, `"worker_id"`) != 2*total {
			t.Fatalf("%d, %d bytes", status, len(body))
		}
		times = append(times, time.Since(began))
	}
	slices.Sort(times)
	t.Logf("list with status and info: median %v, slowest %v", times[10].Round(time.Millisecond), times[20].Round(time.Millisecond))
	each = (processorTime(t, f.Nodes[0].PID()) - cpu) / 21
	if times[10] > 200*time.Millisecond && each > 200*time.Millisecond || times[10] > 3*time.Second {
		t.Errorf("the list takes %v and %v of processor time, want below 200 ms", times[10], each)
	}
}

// processorTime is what a process has used since it started.
func processorTime(t *testing.T, pid int) time.Duration {
	t.Helper()
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		t.Fatal(err)
	}
	var user, system int64
	fields := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	if _, err := fmt.Sscan(fields[11]+" "+fields[12], &user, &system); err != nil {
		t.Fatal(err)
	}
	return time.Duration(user+system) * time.Second / 100 // USER_HZ
}

// Whatever comes in, the node goes on answering others.
func TestHostileClients(t *testing.T) {
	t.Parallel()
	f, _ := nodes(t, 2, "--brokers", embeddedBroker(t))
	for _, n := range f.Nodes { // the leader, and one that passes on
		url := n.REST
		before, err := f.Nodes[0].RSS()
		if err != nil {
			t.Fatal(err)
		}
		big := `{"name":"x","config":{"a":"` + strings.Repeat("x", 10<<20) + `"}}`
		for _, x := range []struct {
			method, path, body string
			status             int
			want               string
		}{
			{"POST", "/connectors", big, 413, "larger than 1048576 bytes"},
			{"PUT", "/connectors/x/config", big, 413, "larger than 1048576 bytes"},
			{"PATCH", "/connectors/x/offsets", big, 413, "larger than 1048576 bytes"},
			{"PUT", "/connector-plugins/file/config/validate", big, 413, "larger than 1048576 bytes"},
			{"PUT", "/admin/loggers/x", big, 413, "larger than 1048576 bytes"},
			{"POST", "/connectors", strings.Repeat(`{"name":`, 100000), 400, "invalid for this endpoint"},
			{"POST", "/connectors", strings.Repeat("[", 500000), 400, "invalid for this endpoint"},
			{"POST", "/connectors", "\xff\xfe\x00{}", 400, "invalid for this endpoint"},
			{"POST", "/connectors", `{"name":"x","config":{}} {"name":"y"}`, 400, "extra text after its JSON value"},
			{"PUT", "/connectors/x/config", `[1,2]`, 400, "invalid for this endpoint"},
			{"GET", "/connectors/%zz", "", 400, ""},
			{"GET", "/connectors/" + strings.Repeat("a", 60000), "", 404, "not found"},
			{"GET", "/connectors/a%2Fb%00%0a..%2f..", "", 404, "not found"},
			{"GET", "/" + strings.Repeat("a/", 20000), "", 404, "HTTP 404 Not Found"},
		} {
			status, body := raw(t, url, x.method, x.path, x.body)
			if status != x.status || !strings.Contains(body, x.want) {
				t.Errorf("%s %.40s %.40q on %s: %d %.200s, want %d …%s…", x.method, x.path, x.body, n.ID, status, body, x.status, x.want)
			}
		}
		slow := slowClients(t, url, 200)
		began := time.Now()
		if status, body := do(t, url, "GET", "/connectors", "", ""); status != http.StatusOK ||
			time.Since(began) > 30*time.Second { // the slow ones never end
			t.Errorf("beside 200 slow clients: %d %s after %v", status, body, time.Since(began))
		}
		slow()
		after, err := f.Nodes[0].RSS()
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("%s: memory of the leader %d MB before, %d MB after", n.ID, before>>20, after>>20)
		if after > before+200<<20 {
			t.Errorf("the node grew from %d to %d MB", before>>20, after>>20)
		}
	}
}

// raw sends a request that no HTTP client would build, and reads the answer.
func raw(t *testing.T, url, method, path, body string) (int, string) {
	t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(20 * time.Second))
	go func() { // the server may answer before it has read it all
		_, _ = fmt.Fprintf(
			conn,
			"%s %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", method,
			path, len(body), body,
		)
	}()
	b, _ := io.ReadAll(conn) // a reset after the answer is fine
	var status int
	if _, err := fmt.Sscanf(string(b), "HTTP/1.1 %d", &status); err != nil {
		t.Errorf("%s %.40s: no answer: %.100q", method, path, b)
	}
	_, answer, _ := bytes.Cut(b, []byte("\r\n\r\n"))
	return status, string(answer)
}

// slowClients are clients that never finish their request, half of them in the head and half in the body.
func slowClients(t *testing.T, url string, n int) (end func()) {
	t.Helper()
	var conns []net.Conn
	for i := range n {
		conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		head := "POST /connectors HTTP/1.1\r\nHost: localhost\r\n"
		if i%2 == 0 {
			head += "Content-Type: application/json\r\nContent-Length: 100\r\n\r\n{"
		}
		_, _ = io.WriteString(conn, head)
		conns = append(conns, conn)
	}
	return func() {
		for _, c := range conns {
			_ = c.Close()
		}
	}
}
