package systest

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// Twenty open consoles all get the overview of a node with many connectors. CONSOLE_CONNECTORS=1000 measures what the
// figures of the console say: memory of the node, and the time to the first view in a browser.
func TestConsoleAtScale(t *testing.T) {
	const per, consoles = 5, 20
	n := number(t, "CONSOLE_CONNECTORS", 20)
	measures := os.Getenv("CONSOLE_CONNECTORS") != ""
	if !measures {
		t.Parallel()
	}
	ctx, cancel := testkit.Context(t, 10*time.Minute)
	defer cancel()
	f, c := sickNodes(t, 1, on(embeddedBroker(t))...)
	g, creating := errgroup.WithContext(ctx)
	g.SetLimit(8)
	for i := range n {
		g.Go(func() error {
			_, err := c.CreateIn(creating, "PAUSED", fmt.Sprintf("idle-%04d", i),
				map[string]string{"connector.class": "idle-source", "tasks.max": strconv.Itoa(per)})
			return err
		})
	}
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, 5*time.Minute, "all tasks are there", func() error {
		time.Sleep(100 * time.Millisecond) // the answer is large
		o, err := c.Overview(ctx)
		if err != nil {
			return err
		}
		tasks := 0
		for _, x := range o.Connectors {
			if x.State == "PAUSED" {
				tasks += x.Tasks
			}
		}
		if tasks != n*per {
			return fmt.Errorf("%d tasks", tasks)
		}
		return nil
	})
	memory := func() int64 {
		rss, err := f.Nodes[0].RSS()
		if err != nil {
			t.Fatal(err)
		}
		return rss >> 20
	}
	// busy is the node's use of the processor over ten seconds, in percent of a core.
	busy := func() float64 {
		began, used := time.Now(), cpu(t, f.Nodes[0])
		time.Sleep(10 * time.Second)
		return 100 * (cpu(t, f.Nodes[0]) - used).Seconds() / time.Since(began).Seconds()
	}
	before, idle := memory(), 0.0
	if measures {
		time.Sleep(10 * time.Second) // for what the creation has left to do
		before, idle = memory(), busy()
	}
	first := make(chan int, consoles)
	watch, closeAll := context.WithCancel(ctx)
	var open errgroup.Group
	for range consoles {
		open.Go(func() error {
			stream := f.Nodes[0].REST + "/millrace/v1/overview/stream"
			r, err := http.NewRequestWithContext(watch, http.MethodGet, stream, nil)
			if err != nil {
				return err
			}
			resp, err := http.DefaultClient.Do(r)
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			lines := bufio.NewReader(resp.Body)
			event, err := lines.ReadString('\n')
			first <- strings.Count(event, `"name":"idle-`)
			for err == nil {
				_, err = lines.ReadString('\n')
			}
			return nil // closeAll ends it
		})
	}
	for range consoles {
		select {
		case got := <-first:
			if got != n {
				t.Errorf("a console got %d of %d connectors", got, n)
			}
		case <-ctx.Done():
			t.Fatal("a console got nothing")
		}
	}
	if measures {
		with := busy()
		t.Logf("%d connectors, %d tasks: the node uses %d MB and %.1f %% of a core, "+
			"with %d open consoles %d MB and %.1f %%",
			n, n*per, before, idle, consoles, memory(), with)
		run := exec.CommandContext(ctx, "node", "test/firstview.js")
		run.Dir, run.Env = "../../console/web", append(os.Environ(), "CONSOLE_URL="+f.Nodes[0].REST+"/ui/")
		out, err := run.CombinedOutput()
		t.Logf("first view after %s ms, %v", strings.TrimSpace(string(out)), err)
	}
	closeAll()
	if err := open.Wait(); err != nil {
		t.Error(err)
	}
}
