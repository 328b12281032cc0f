package systest

import (
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/auth/login"
	"github.com/millrace/millrace/internal/dev/testkit"
	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// loginsFile makes a file with the user alice, an admin, and returns her Authorization header.
func loginsFile(t *testing.T) (path, admin string) {
	t.Helper()
	line, err := login.UserLine("alice", "admin", "wonder")
	if err != nil {
		t.Fatal(err)
	}
	path = filepath.Join(t.TempDir(), "logins")
	if err := os.WriteFile(path, []byte(line+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return path, "Basic YWxpY2U6d29uZGVy"
}

// Where REST has logins a node proves that it belongs: the first one prints a secret, without which neither a
// coordinator nor a worker is let in.
func TestJoinSecret(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	logins, admin := loginsFile(t)
	f, _ := begin(
		t,
		1,
		&fleet.Fleet{
			Bin:   bin,
			Dir:   t.TempDir(),
			Login: admin,
			Args:  []string{"--brokers", embeddedBroker(t), "--rest-logins", logins},
		},
	)
	said := regexp.MustCompile(`cluster-secret\).*: (\S+)\n`).FindStringSubmatch(f.Nodes[0].Log(1 << 20))
	if said == nil {
		t.Fatal("the first node prints no secret")
	}
	members := func() string {
		_, _, body := ask(t, f.Nodes[0].REST, "GET", "/millrace/v1/cluster", "", "Authorization", admin)
		return body
	}
	for _, roles := range []string{"coordinator,worker", "worker"} {
		name := strings.ReplaceAll(roles, ",", "-")
		stranger, err := f.Add("stranger-"+name, "--roles", roles)
		if err == nil {
			err = stranger.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, 20*time.Second, "the first node refuses "+stranger.ID, func() error {
			if !strings.Contains(f.Nodes[0].Log(1<<20), "rejected a connection to the cluster port") {
				return fmt.Errorf("it has refused nobody")
			}
			return nil
		})
		friend, err := f.Add("friend-"+name, "--roles", roles, "--cluster-secret", said[1])
		if err == nil {
			err = friend.Start()
		}
		if err == nil {
			err = friend.WaitReady(ctx)
		}
		if err != nil {
			t.Fatal(err)
		}
		testkit.Eventually(t, 20*time.Second, friend.ID+" joins", func() error {
			if body := members(); !strings.Contains(body, friend.ID) || strings.Contains(body, stranger.ID) {
				return fmt.Errorf("members: %s", body)
			}
			return nil
		})
		stranger.Kill()
	}
}

// A user's password stays at the node that he gave it to, whatever address another node says that it has.
func TestLoginStaysHome(t *testing.T) {
	t.Parallel()
	ctx, cancel := testkit.Context(t, 6*time.Minute)
	defer cancel()
	var mu sync.Mutex // guards: got
	var got []http.Header
	elsewhere := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		got = append(got, r.Header.Clone())
		w.WriteHeader(http.StatusNotFound)
	}))
	defer elsewhere.Close()
	logins, admin := loginsFile(t)
	f, c := begin(
		t,
		1,
		&fleet.Fleet{
			Bin:   bin,
			Dir:   t.TempDir(),
			Login: admin,
			Args: []string{
				"--brokers",
				embeddedBroker(t),
				"--rest-logins",
				logins,
				"--cluster-secret",
				"a secret for this test only",
			},
		},
	)
	w, err := f.Add("worker", "--roles", "worker", "--rest-advertise", strings.TrimPrefix(elsewhere.URL, "http://"))
	if err == nil {
		err = w.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	c.User, c.Password = "alice", "wonder"
	create(
		ctx, t, c,
		"in", map[string]string{
			"connector.class": "FileStreamSource", "file": filepath.Join(t.TempDir(), "in"),
			"topic": "t",
		},
	)
	var header http.Header
	testkit.Eventually(t, 20*time.Second, "the worker's address is asked for log lines", func() error {
		ask(t, f.Nodes[0].REST, "GET", "/millrace/v1/connectors/in/logs", "", "Authorization", admin)
		mu.Lock()
		defer mu.Unlock()
		if len(got) == 0 {
			return fmt.Errorf("it was not asked")
		}
		header = got[0]
		return nil
	})
	if header.Get("Authorization") != "" {
		t.Error("the user's login went to the address that the worker named")
	}
	// What went there opens nothing elsewhere.
	if status, _, body := ask(
		t, f.Nodes[0].REST, "GET", "/millrace/v1/node/logs/in", "", login.VoucherHeader,
		header.Get(login.VoucherHeader),
	); status != http.StatusForbidden {
		t.Errorf("another node takes it: %d %s", status, body)
	}
}

// What a node keeps, shows and logs: its data is private, its pages are in no frame of others, no foreign name reads
// from it, and the log says who did what.
func TestStrangers(t *testing.T) {
	t.Parallel()
	logins, admin := loginsFile(t)
	dir := t.TempDir()
	f, _ := begin(
		t,
		1,
		&fleet.Fleet{
			Bin:   bin,
			Dir:   dir,
			Login: admin,
			Args:  []string{"--rest-logins", logins, "--embedded-kafka", "127.0.0.1:0"},
		},
	)
	url := f.Nodes[0].REST
	if _, header, _ := ask(t, url, "GET", "/docs", "", "Authorization", admin); !strings.Contains(
		header.Get("Content-Security-Policy"),
		"frame-ancestors 'self'",
	) {
		t.Errorf("pages of others may show ours: %v", header)
	}
	req, err := http.NewRequestWithContext(t.Context(), "GET", url+"/connectors", nil)
	if err != nil {
		t.Fatal(err)
	}
	req.Host = "pages.example:8083"
	req.Header.Set("Authorization", admin)
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	_ = resp.Body.Close()
	if resp.StatusCode != http.StatusForbidden {
		t.Errorf("a page whose name was made to lead here reads: %d", resp.StatusCode)
	}
	for range 3 {
		ask(t, url, "GET", "/connectors", "", "Authorization", "Basic YWxpY2U6Z3Vlc3M=") // alice:guess
	}
	ask(t, url, "DELETE", "/connectors/none", "", "Authorization", admin)
	testkit.Eventually(t, 5*time.Second, "the log says who did what", func() error {
		log := f.Nodes[0].Log(1 << 20)
		for _, want := range []string{`msg=login .*user=alice`, `level=WARN msg="rejected a request" .*user=alice .*why="wrong login"`, `msg="change request" .*user=alice .*method=DELETE path=/connectors/none status=404`} {
			if !regexp.MustCompile(want).MatchString(log) {
				return fmt.Errorf("no line like %s", want)
			}
		}
		if strings.Count(log, "wrong login") > 1 || strings.Contains(log, "guess") {
			return fmt.Errorf("each guess is a line, or the password is in it")
		}
		return nil
	})
	err = filepath.WalkDir(filepath.Join(dir, f.Nodes[0].ID), func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		st, err := d.Info()
		switch {
		case err != nil:
			return err
		case d.IsDir() && st.Mode()&0o077 == 0:
			return fs.SkipDir // nobody else gets in
		case !d.IsDir() && st.Mode()&0o004 != 0 && !strings.HasSuffix(path, "kafka-address"):
			t.Errorf("every user of the machine can read %s", path)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	filesAreDocumented(t, filepath.Join(dir, f.Nodes[0].ID))
}

// filesAreDocumented compares a data directory with the table in the reference.
func filesAreDocumented(t *testing.T, data string) {
	t.Helper()
	page, err := os.ReadFile("../../../docs/reference/ports-and-files.md")
	if err != nil {
		t.Fatal(err)
	}
	_, files, _ := strings.Cut(string(page), "## Files")
	list, err := os.ReadDir(data)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range list {
		row := regexp.MustCompile(
			"(?m)^\\|[^|]*`" + regexp.QuoteMeta(e.Name()) + "`[^|]*\\|[^|]*\\| ([^|]*) \\|",
		).FindStringSubmatch(files)
		st, err := e.Info()
		if row == nil || err != nil {
			t.Errorf("docs/reference/ports-and-files.md does not have %s: %v", e.Name(), err)
			continue
		}
		if private := st.Mode()&0o077 == 0; private != (row[1] == "no") {
			t.Errorf("%s has mode %v, and ports-and-files.md says of other users: %s", e.Name(), st.Mode(), row[1])
		}
	}
}
