package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/internal/kafka"
)

// loaded are the figures of one sink and one target in one round. Rates are rows a second.
type loaded struct {
	System string `json:"system"`
	Target string `json:"target"`
	Round  int    `json:"round"`
	// Limit is the rate of the target's own loader, right after the sink's run.
	Limit     float64 `json:"loader_rows_per_second"`
	New       float64 `json:"new_rows_per_second"`
	Changed   float64 `json:"changed_rows_per_second"`
	CPUPerRow float64 `json:"cpu_microseconds_per_row"`
}

// sinkUnderTest is a sink with its input, in the format that it reads best.
type sinkUnderTest struct {
	name   string
	start  func(context.Context) (*system, error)
	format map[string]string // settings of the source that writes the input
	config map[string]string
	// inserts is a topic with the table's rows, updates one with a change of each row.
	inserts, updates string
}

// twoConnections names the sql sink with a connection for each core of the benchmark's machine.
const twoConnections = "Millrace, `connections.max=2`"

// changedNote begins the column note of a changed row.
const changedNote = "changed"

// sinks measures the sql sink and Debezium's JDBC sink with the first table, on each target.
func sinks(ctx context.Context, e *env, o options) (results []loaded, err error) {
	sh := shapes[0]
	if o.rows > 0 {
		sh.rows = o.rows
	}
	all := []*sinkUnderTest{{
		name: "Millrace", start: e.millrace, format: canalJSON, config: map[string]string{"connector.class": "sql"},
	}, {
		name: twoConnections, start: e.millrace, format: canalJSON,
		config: map[string]string{"connector.class": "sql", "connections.max": "2"},
	}}
	if !o.alone {
		peer, err := jdbcSink(ctx, e)
		if err != nil {
			return nil, err
		}
		all = append(all, peer)
	}
	if o.against != "" {
		other := *e
		other.bin = o.against
		all[1] = &sinkUnderTest{name: otherBuild, start: other.millrace, format: canalJSON, config: all[0].config}
	}
	var ids []int64
	for _, k := range all {
		if k != all[0] && maps.Equal(k.format, all[0].format) {
			k.inserts, k.updates = all[0].inserts, all[0].updates
			continue
		}
		if ids, err = k.prepare(ctx, e, sh); err != nil {
			return nil, fmt.Errorf("input of %s: %w", k.name, err)
		}
	}
	for _, kind := range o.targets {
		t, err := e.target(ctx, kind, sh)
		if err != nil {
			return results, err
		}
		for round := 1; round <= o.rounds; round++ {
			for _, k := range all {
				r, err := k.measure(ctx, t, ids)
				if err != nil {
					return results, errors.Join(fmt.Errorf("%s into %s: %w", k.name, kind, err), t.db.Close())
				}
				r.Round = round
				results = append(results, r)
				b, _ := json.Marshal(r)
				fmt.Fprintln(os.Stdout, string(b))
			}
			slices.Reverse(all)
		}
		if err := t.db.Close(); err != nil {
			return results, err
		}
	}
	return results, nil
}

// jdbcSink is Debezium's sink in Kafka Connect. It needs schemas in its records.
func jdbcSink(ctx context.Context, e *env) (*sinkUnderTest, error) {
	out, err := e.servers(ctx, "plugins")
	if err != nil {
		return nil, err
	}
	_, path, _ := strings.Cut(out, "\n")
	const converter = "org.apache.kafka.connect.json.JsonConverter"
	return &sinkUnderTest{
		name:   "Debezium",
		start:  func(ctx context.Context) (*system, error) { return e.connect(ctx, "--opt", "plugin.path="+path) },
		format: map[string]string{"key.converter.schemas.enable": "true", "value.converter.schemas.enable": "true"},
		config: map[string]string{
			"connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "insert.mode": "upsert",
			"primary.key.mode": "record_key", "batch.size": "5000", "consumer.override.max.poll.records": "5000",
			"collection.name.format": shapes[0].name,
			"key.converter":          converter, "key.converter.schemas.enable": "true",
			"value.converter": converter, "value.converter.schemas.enable": "true",
		},
	}, nil
}

// prepare fills the sink's two topics from a new table, and returns the table's ids in the order of both.
func (k *sinkUnderTest) prepare(ctx context.Context, e *env, sh shape) (ids []int64, err error) {
	db, err := sh.create(ctx, e)
	if err != nil {
		return nil, err
	}
	defer db.Close()
	s, err := e.millrace(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.stop()) }()
	name := fmt.Sprintf("k%d", time.Now().UnixNano())
	k.inserts, k.updates = sh.topic(name), sh.topic(name+"u")
	config := s.config(e, sh, name, k.format)
	if err := s.call(ctx, "PUT", "/connectors/"+name+"/config", config, 201); err != nil {
		return nil, err
	}
	if err := e.committed(ctx, k.inserts, sh.rows); err != nil {
		return nil, err
	}
	// The connector keeps its offset, and routes what follows to the second topic.
	maps.Copy(config, map[string]string{
		"transforms": "route", "transforms.route.type": "org.apache.kafka.connect.transforms.RegexRouter",
		"transforms.route.regex": ".*", "transforms.route.replacement": k.updates,
	})
	if err := s.call(ctx, "PUT", "/connectors/"+name+"/config", config, 200); err != nil {
		return nil, err
	}
	time.Sleep(2 * time.Second) // for the task's restart; else the topic lacks rows, and committed says so
	if ids, err = idsOf(ctx, db, sh.name); err != nil {
		return nil, err
	}
	update := "update " + sh.name + " set note = concat('" + changedNote + " ', note) where id between ? and ?"
	for part := range slices.Chunk(ids, 1000) {
		if _, err := db.ExecContext(ctx, update, part[0], part[len(part)-1]); err != nil {
			return nil, err
		}
	}
	if err := e.committed(ctx, k.updates, sh.rows); err != nil {
		return nil, err
	}
	return ids, s.call(ctx, "DELETE", "/connectors/"+name, nil, 204)
}

func idsOf(ctx context.Context, db *sql.DB, table string) (ids []int64, err error) {
	rows, err := db.QueryContext(ctx, "select id from "+table+" order by id")
	if err != nil {
		return nil, err
	}
	defer rows.Close()
	for rows.Next() {
		var id int64
		if err := rows.Scan(&id); err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, rows.Err()
}

// committed waits until the topic holds that many committed records.
func (e *env) committed(ctx context.Context, topic string, rows int) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	if _, err := e.watch(ctx, topic, 0, int64(rows)); err != nil {
		return err
	}
	c := kafka.Config{Brokers: []string{e.brokers}, ClientID: "bench"}
	a, err := kafka.NewAdmin(ctx, c)
	if err != nil {
		return err
	}
	defer a.Close()
	for n := 0; n < rows && err == nil; time.Sleep(100 * time.Millisecond) {
		n = 0
		err = kafka.ReadToEnd(ctx, c, a, topic, nil, func(kafka.Fetched) error { n++; return nil })
	}
	return err
}

// measure loads both topics into an empty table, with a fresh process.
func (k *sinkUnderTest) measure(ctx context.Context, t *target, ids []int64) (r loaded, err error) {
	r = loaded{System: k.name, Target: t.kind}
	if err := t.empty(ctx, t.table); err != nil {
		return r, err
	}
	s, err := k.start(ctx)
	if err != nil {
		return r, err
	}
	defer func() { err = errors.Join(err, s.stop()) }()
	_, before, err := s.usage()
	if err != nil {
		return r, err
	}
	if r.New, err = k.load(ctx, s, t, k.inserts, "true", ids); err != nil {
		return r, fmt.Errorf("new rows: %w", err)
	}
	if r.Changed, err = k.load(ctx, s, t, k.updates, "note like '"+changedNote+"%'", ids); err != nil {
		return r, fmt.Errorf("changed rows: %w", err)
	}
	_, after, err := s.usage()
	if err != nil {
		return r, err
	}
	r.CPUPerRow = float64((after - before).Microseconds()) / float64(2*len(ids))
	r.Limit, err = t.limit(ctx)
	return r, err
}

// load runs the sink until the condition holds for all rows, and returns the rate of about the last four fifths.
func (k *sinkUnderTest) load(
	ctx context.Context, s *system, t *target, topic, condition string, ids []int64,
) (float64, error) {
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	name := fmt.Sprintf("s%d", time.Now().UnixNano())
	config := map[string]string{
		"topics": topic, "connection.url": t.jdbc, "connection.username": "cdc", "connection.password": "cdc",
		"table.name.format": t.table,
	}
	maps.Copy(config, k.config)
	if err := s.call(ctx, "POST", "/connectors", map[string]any{"name": name, "config": config}, 201); err != nil {
		return 0, err
	}
	count := func(from, to int) (n int, err error) {
		const query = "select count(*) from %s where id between %d and %d and %s"
		err = t.db.QueryRowContext(ctx, fmt.Sprintf(query, t.table, ids[from], ids[to], condition)).Scan(&n)
		return n, err
	}
	// Each look takes processor time that the loader does not lose. So looks are frequent only near the clock's ends.
	await := func(row int, every time.Duration) error {
		for polls := 1; ; polls++ {
			if n, err := count(row, row); err != nil || n == 1 {
				return err
			}
			if polls%100 == 0 {
				if err := s.failure(ctx, name); err != nil {
					return err
				}
			}
			time.Sleep(every)
		}
	}
	const often, seldom = 5 * time.Millisecond, 50 * time.Millisecond
	fifth, last := len(ids)/5, len(ids)-1
	if err := await(fifth, often); err != nil {
		return 0, err
	}
	began := time.Now()
	ahead, err := count(fifth, 2*fifth) // the rest of that row's batch
	if err == nil {
		err = await(last-len(ids)/10, seldom)
	}
	if err == nil {
		err = await(last, often)
	}
	took := time.Since(began)
	if err != nil {
		return 0, err
	}
	if n, err := count(0, last); err != nil || n != len(ids) {
		return 0, errors.Join(fmt.Errorf("the table has %d rows of %d", n, len(ids)), err)
	}
	if ahead > fifth {
		return 0, errors.New("the table has too few rows to measure this sink")
	}
	return float64(len(ids)-fifth-ahead) / took.Seconds(), s.call(ctx, "DELETE", "/connectors/"+name, nil, 204)
}
