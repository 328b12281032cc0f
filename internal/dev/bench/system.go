package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit/fleet"
)

// system is one of the two, running. Both speak Kafka Connect's REST API.
type system struct {
	name string
	url  string
	pid  int
	stop func() error
}

// env is what both systems share.
type env struct {
	databases map[string]server // by kind
	brokers   string
	brokerPID int
	scripts   string // the servers script
	bin       string // the millrace binary
	top, dir  string // the source tree, and a temporary directory
	profile   string // where Millrace serves its profiles; empty: nowhere
	workers   int    // 0: Millrace is one node without limits
}

// instance names the servers of this run.
var instance = "bench" + strconv.Itoa(os.Getpid())

// servers runs the script that starts real servers and returns what it printed.
func (e *env) servers(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, e.scripts, args...)
	cmd.Env = append(os.Environ(), "KAFKA_HEAP=1g")
	if e.brokers != "" {
		cmd.Env = append(cmd.Env, "KAFKA_BROKERS="+e.brokers)
	}
	var stdout, stderr bytes.Buffer
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	if err := cmd.Run(); err != nil {
		return "", fmt.Errorf("servers %s: %w: %s", strings.Join(args, " "), err, stderr.String())
	}
	return strings.TrimSpace(stdout.String()), nil
}

// up starts the broker. Databases start when something needs them.
func (e *env) up(ctx context.Context) error {
	out, err := e.servers(ctx, "kafka", "up", "--instance", instance)
	e.brokers, e.databases = strings.TrimPrefix(out, "KAFKA_BROKERS="), map[string]server{}
	if err == nil {
		e.brokerPID, err = e.pid(ctx, "kafka")
	}
	return err
}

// pid returns the process of a running server.
func (e *env) pid(ctx context.Context, kind string) (int, error) {
	log, err := e.servers(ctx, kind, "log", "--instance", instance)
	if err != nil {
		return 0, err
	}
	b, err := os.ReadFile(filepath.Join(filepath.Dir(log), "pid"))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(b)))
}

func (e *env) down(ctx context.Context) error {
	var all []error
	for _, name := range slices.AppendSeq([]string{"connect", "kafka"}, maps.Keys(e.databases)) {
		kind, suffix, _ := strings.Cut(name, "-")
		_, err := e.servers(ctx, kind, "drop", "--instance", instance+suffix)
		all = append(all, err)
	}
	return errors.Join(all...)
}

func (e *env) debezium(ctx context.Context) (*system, error) { return e.connect(ctx) }

// connect starts a worker of Kafka Connect.
func (e *env) connect(ctx context.Context, options ...string) (*system, error) {
	url, err := e.servers(ctx, append([]string{"connect", "up", "--instance", instance}, options...)...)
	if err != nil {
		return nil, err
	}
	pid, err := e.pid(ctx, "connect")
	if err != nil {
		return nil, err
	}
	return &system{name: "Debezium", url: strings.TrimPrefix(url, "CONNECT_URL="), pid: pid, stop: func() error {
		_, err := e.servers(context.WithoutCancel(ctx), "connect", "down", "--instance", instance)
		return err
	}}, nil
}

func (e *env) millrace(ctx context.Context) (*system, error) {
	if e.workers > 0 {
		return e.startFleet(ctx, e.workers, cpuLimit{share: workerShare})
	}
	return e.node(ctx)
}

func (e *env) node(ctx context.Context, args ...string) (*system, error) {
	dir := filepath.Join(e.dir, strconv.FormatInt(time.Now().UnixNano(), 10))
	f := &fleet.Fleet{Bin: e.bin, Dir: dir, Args: append(args, "--brokers", e.brokers, "--profile", e.profile)}
	if err := startNode(ctx, f, "bench"); err != nil {
		f.Close()
		return nil, err
	}
	n := f.Nodes[0]
	return &system{name: "Millrace", url: n.REST, pid: n.PID(), stop: func() error {
		err := n.Stop(20 * time.Second)
		return errors.Join(err, os.RemoveAll(f.Dir))
	}}, nil
}

// config of the connector: the same for both but for what only one of them knows.
func (s *system) config(e *env, sh shape, prefix string, extra map[string]string) map[string]string {
	host, port, _ := strings.Cut(e.databases[sh.server()].addr, ":")
	c := map[string]string{
		"connector.class": "io.debezium.connector.mariadb.MariaDbConnector", "tasks.max": "1",
		"database.hostname": host, "database.port": port, "database.user": "cdc", "database.password": "cdc",
		"database.server.id": strconv.FormatInt(time.Now().UnixNano()%1_000_000+1000, 10), "topic.prefix": prefix,
		"database.include.list": sh.database(), "table.include.list": sh.qualified(), "include.schema.changes": "false",
		"key.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter": "org.apache.kafka.connect.json.JsonConverter",
		"key.converter.schemas.enable": "false", "value.converter.schemas.enable": "false",
		"topic.creation.default.partitions": "1", "topic.creation.default.replication.factor": "1",
		"exactly.once.support": "required",
	}
	if s.name == "Debezium" || s.name == debeziumHere {
		c["schema.history.internal.kafka.bootstrap.servers"], c["schema.history.internal.kafka.topic"] = e.brokers, "history."+prefix
		c["database.ssl.mode"] = "disable"
		c["max.batch.size"], c["max.queue.size"] = "8192", "32768"
		c["poll.interval.ms"], c["producer.override.compression.type"] = "5", "lz4"
	}
	if s.name == "Debezium" {
		c["producer.override.batch.size"], c["producer.override.linger.ms"] = "524288", "5"
	}
	if sh.server() == postgres {
		maps.DeleteFunc(c, func(key, _ string) bool {
			return strings.HasPrefix(key, "schema.history.") || slices.Contains(onlyMySQL, key)
		})
		c["connector.class"] = "io.debezium.connector.postgresql.PostgresConnector"
		c["database.dbname"], c["slot.name"], c["plugin.name"] = sh.database(), prefix, "pgoutput"
	}
	for k, v := range extra {
		c[k] = v
		if v == "" {
			delete(c, k)
		}
	}
	if c["connector.class"] == builtIn {
		c["connector.class"] = map[string]string{mariadb: "mysql", postgres: "postgres"}[sh.server()]
	}
	return c
}

var onlyMySQL = []string{"database.server.id", "database.include.list", "database.ssl.mode", "include.schema.changes"}

// builtIn stands for the class of Millrace's own connector for the table's server.
const builtIn = "built in"

// canalJSON are the settings that give a source Millrace's defaults.
var canalJSON = map[string]string{
	"connector.class": builtIn, "key.converter": "", "value.converter": "",
	"key.converter.schemas.enable": "", "value.converter.schemas.enable": "",
}

// failure returns the error of a connector's failed task, if there is one.
func (s *system) failure(ctx context.Context, connector string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url+"/connectors/"+connector+"/status", nil)
	if err != nil {
		return err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	status, err := io.ReadAll(resp.Body)
	if bytes.Contains(status, []byte(`"FAILED"`)) {
		return fmt.Errorf("%s: the connector has failed: %s", s.name, status)
	}
	return err
}

// call does a REST request; want is the status that is right.
func (s *system) call(ctx context.Context, method, path string, body any, want int) error {
	var r io.Reader = http.NoBody
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return err
		}
		r = bytes.NewReader(b)
	}
	for {
		req, err := http.NewRequestWithContext(ctx, method, s.url+path, r)
		if err != nil {
			return err
		}
		req.Header.Set("Content-Type", "application/json")
		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			return err
		}
		b, _ := io.ReadAll(resp.Body)
		resp.Body.Close()
		if resp.StatusCode == want {
			return nil
		}
		if resp.StatusCode != http.StatusConflict || body != nil {
			return fmt.Errorf("%s: %s %s: %s: %s", s.name, method, path, resp.Status, b)
		}
		time.Sleep(200 * time.Millisecond) // a rebalance is in progress
	}
}

// usage of the process and its children: their largest resident sizes in bytes, and their processor time.
func (s *system) usage() (peak int64, cpu time.Duration, err error) {
	peak, cpu, err = usageOf(s.pid)
	for _, child := range childrenOf(s.pid) {
		p, c, err := usageOf(child)
		if err != nil {
			return 0, 0, err
		}
		peak, cpu = peak+p, cpu+c
	}
	return peak, cpu, err
}

func childrenOf(pid int) (out []int) {
	lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid))
	for _, list := range lists {
		b, _ := os.ReadFile(list)
		for f := range strings.FieldsSeq(string(b)) {
			if n, err := strconv.Atoi(f); err == nil {
				out = append(out, n)
			}
		}
	}
	return out
}

func usageOf(pid int) (peak int64, cpu time.Duration, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, 0, err
	}
	for line := range strings.Lines(string(b)) {
		if rest, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			kib, err := strconv.ParseInt(strings.Fields(rest)[0], 10, 64)
			if err != nil {
				return 0, 0, err
			}
			peak = kib << 10
		}
	}
	b, err = os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, err
	}
	f := strings.Fields(string(b[bytes.LastIndexByte(b, ')')+1:]))
	user, _ := strconv.ParseInt(f[11], 10, 64)
	system, _ := strconv.ParseInt(f[12], 10, 64)
	return peak, time.Duration(user+system) * 10 * time.Millisecond, nil // the kernel counts in hundredths
}
