package upgrade

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/dev/testkit/fixture"
	"github.com/millrace/millrace/internal/pipeline/definition"
	"github.com/millrace/millrace/internal/pipeline/stored"
)

// releasedFiles returns pipeline files that release 0.3 accepts.
func releasedFiles() (files []string) {
	add := func(sources, targets []string, more string) {
		list := func(role string, parts []string) (out []string) {
			for i, part := range parts {
				url, fields, _ := strings.Cut(part, " ")
				out = append(out, fmt.Sprintf("{name: %s%d, url: '%s', %s}", role, i, url, fields))
			}
			return out
		}
		files = append(files, fmt.Sprintf("{pipeline: My-shop, sources: [%s], targets: [%s], %s}",
			strings.Join(list("s", sources), ", "), strings.Join(list("t", targets), ", "), more))
	}
	sources := []string{"mysql://cdc:pw@db/shop", "postgres://cdc:pw@db/shop", "mongodb://cdc:pw@db/shop"}
	sql := []string{"postgres://l:pw@dw/copy", "mysql://l:pw@dw/copy"}
	all := append(slices.Clone(sql), "clickhouse://l:pw@dw/copy", "opensearch://l:pw@dw/p-", "iceberg+http://c:pw@dw/api",
		"s3://k:pw@bucket/raw", "postgres://l@dw/copy?schema=own", "iceberg+file:///lake?namespace=a.b")
	add(append(slices.Clone(sources),
		"mariadb://cdc@[::1]:3307", "MySQL://db/a%20b,c?user=u&password=p%40", "jdbc:mysql://db/a?user=u&password=p",
		"mysql://${env:U}:${file:/a@b:c}@${env:H}:${env:P}/shop?ssl-mode=${env:M}&ssl-ca=/ca&ssl-cert=/c&ssl-key=/k",
		"mysql://u@db/shop?ssl-mode=VERIFY_CA&tasks.max=3", "mysql://u@db/shop?ssl-cert=/c&ssl-ca=/ca&snapshot.max.threads=8",
		"mysql://db/shop config: {database.user: u, cascade.mode: report, snapshot.mode: initial}",
		"postgresql://u@db:5433/shop?sslmode=verify-full&sslrootcert=/ca&sslcert=/c&sslkey=/k",
		"postgres://u@db/shop?sslmode=require&sslrootcert=/ca&connect.timeout.ms=900 config: {slot.name: own}",
		"mongodb://db", "mongodb://u:p@a:1,b,[::1]:3/shop?replicaSet=rs&authSource=admin&tls=true&appName=x&unknown=1",
		"mongodb+srv://u:p@cluster.example/?retryWrites=true&w=majority&readPreference=secondary&tasks.max=2",
		"mysql://u@db/a config: {value.converter: debezium-json}", "postgres://u@db/a config: {value.converter: avro}",
		"mysql://u@db/a config: {message.key.columns: 'a.t:c'}", "postgres://u@db/a config: {tombstones.on.delete: 'true'}",
		"mysql://u@db/a config: {errors.tolerance: all}", "mysql://u@db/a config: {key.converter.schemas.enable: 'true'}",
		"mysql://u@db/a config: {transforms: x}", "mysql://u@db/a config: {header.converter: json}",
	), sql, "")
	add(sources[:1], append(slices.Clone(all),
		"mariadb://l@dw:3307/copy?ssl-mode=required&ssl-ca=/ca&ssl-cert=/c&ssl-key=/k&batch.size=9",
		"jdbc:postgresql://dw/copy?user=l&password=pw&currentSchema=x&ssl=true",
		"postgresql://l@[::1]:5433/a%20b?sslmode=require&channel_binding=require&sslrootcert=system&sslpassword=${env:P}",
		"postgres://l@localhost/copy?host=/run/postgresql&port=5433&dbname=other&options=-c%20search_path%3Dx",
		"postgres://l@dw/copy?connect_timeout=9&application_name=a&statement_timeout=0&TimeZone=UTC&search_path=a,b",
		"postgres://l@dw/copy?target_session_attrs=read-write&default_query_exec_mode=exec&sslnegotiation=direct",
		"postgres://l@dw/copy schema: s, shape: history, on_drop: drop, on_existing: replace",
		"clickhouse://dw", "clickhouse+http://dw:9000/copy shape: soft-delete",
		"clickhouse+https://l:pw@dw/c?https.ssl.ca=/c",
		"elasticsearch://dw", "elasticsearch+http://dw:1", "elasticsearch+https://l:pw@[::1]/p", "opensearch+http://dw",
		"opensearch+https://dw shape: history, on_drop: drop", "iceberg+file:///lake shape: history",
		"iceberg+https://dw:8181/a/b?warehouse=w&token=t&s3.endpoint=http://s3&client.region=r&format.version=3",
		"file:///data/a@b?format=csv", "s3://bucket?store.url=http://s3 config: {file.path.format: '${table}/${yyyy}'}",
	), "")
	for _, target := range []string{
		sql[0] + " shape: soft-delete", sql[0] + " config: {pk.mode: record_key}", sql[1] + "?primary.key.mode=record_key",
		sql[1] + "?errors.tolerance=all", all[2], all[5], "postgres://l@DB:5432/shop?schema=copy",
	} {
		add(sources, []string{target}, "")
	}
	add([]string{"mysql://u@127.0.0.1", "mysql://u@localhost?ssh.host=b"}, []string{"mysql://l@localhost/co*py"}, "")
	add(sources, all, `tables: [a, "s*.b c"], exclude: ["x,*"], paused: [s.a, s.b], shard_column: _shard,
		routes: [{from: "a_*", to: a}, {from: "s.*", to: "old.${source}_$1", source: s1},
		{from: b, to: "${schema}", target: t4}]`)
	add(sources, sql[:1], `steps: [{mapping: keep, tables: [a], config: {transform.mapping.cost.max: "9"}},
		{function: f, config: {function.instances.max: "2"}}, {config: {aggregate.table: a}}]`)
	add(sources[:1], sql[:1], `steps: [{function: f, config: {errors.retry.timeout: "5", function.env.A: b}}]`)
	add(sources[:1], sql[:1], `steps: [{mapping: keep, config: {transform.mapping.deletes: "true"}}]`)
	return files
}

func releasedFile(sources, steps, targets string) string {
	return fmt.Sprintf("{pipeline: p, sources: [%s], steps: [%s], targets: [%s]}", sources, steps, targets)
}

// filesOfRelease4 adds the sources, steps and targets that came with release 0.4.
func filesOfRelease4() []string {
	const source, target = "{name: s0, url: 'mysql://u@db/shop'}", "{name: t0, url: 'postgres://l@dw/copy'}"
	file := releasedFile
	return append(releasedFiles(),
		file(`{name: s0, url: 'file:///in/a*.csv', key: [id], columns: {n: int}}, {name: s1, url: 'kafka://k/b'},
			{name: s2, url: 'webhook://u:p@localhost:8090/c'}, {name: s3, url: 'https://api/d', key: [id]}`, "", target),
		file(source, `{mapping: keep, on_error: park}, {join: {table: a, with: {b: {table: b, on: b_id=id, as: object}}}},
			{sum: {table: a, by: [b_id], columns: [n], into: totals}}`, target),
		file(source, "", `{name: t0, url: 'kafka:///${table}', origins: [log]}, {name: t1, function: f},
			{name: t2, url: 'https://hook/a'}, {name: t3, url: 'mongodb://dw/copy', tables: [a], steps: [{mapping: keep}]},
			{name: t4, url: 'clickhouse://dw/copy', for: analytics, layout: {a: {order_by: [n]}}}`),
		file(source, "", `{name: t0, url: 'postgres://l@dw/copy', for: application, types: {a.n: smallint}}`),
	)
}

// filesOfRelease5 adds the keys that came with release 0.5.
func filesOfRelease5() []string {
	const source, target = "{name: s0, url: 'mysql://u@db/shop'}", "{name: t0, url: 'postgres://l@dw/copy'}"
	return append(filesOfRelease4(),
		releasedFile(`{name: s0, url: 'file:///in/a*.csv', key: [id], complete: newest},
			{name: s1, url: 'https://api/d', key: [id], complete: all}`, "", target),
		releasedFile(`{name: s0, url: 'mysql://u@db/shop', context: {table: app_context, exclude: [token]}},
			{name: s1, url: 'postgres://u@db/shop', context: {prefix: app}}`, "", target),
		releasedFile(source, "{function: f, on_slow: queue, order_by: [order_id]}", target),
		releasedFile(source, "", `{name: t0, url: 'kafka:///${table}', truncations: omit},
			{name: t1, function: f, per: transaction}, {name: t2, url: 'https://hook/a', order_by: [order_id]}`),
		releasedFile(source, "", "{name: t0, url: 'postgres://l@dw/copy', take_over: [t3f9a01c2d4-7b20e5]}"),
	)
}

// filesOfRelease6 adds the keys that came with release 0.6.
func filesOfRelease6() []string {
	const source, target = "{name: s0, url: 'mysql://u@db/shop'}", "{name: t0, url: 'postgres://l@dw/copy'}"
	with := func(keys, file string) string { return strings.Replace(file, "{", "{"+keys+", ", 1) }
	return append(filesOfRelease5(),
		with("protect: [a.mail], confirm_calls: 9", releasedFile(source, `{mapping: 'row.without("mail")'}, {function: f}`,
			target)),
		with("enums: numbers", releasedFile(source, "{function: f, on_error: suspend-row}", target)),
		with("reports: [{url: 'postgres://l@dw/checks'}]", releasedFile(source, "", `{name: t0, function: f},
			{name: t1, url: 'kafka:///a', format: debezium-json}, {name: t2, url: 'audit:///log'},
			{name: t3, url: 'https://hook/a%2Fb?z=1&a=2', config: {placement.labels: zone=a}}`)),
	)
}

var storedKey = regexp.MustCompile(`(\S+)=("(?:[^"\\]|\\.)*")`)

// releasedPipelines returns the pipelines that a release has stored for some files. The releases wrote
// these configs, so never rewrite them.
func releasedPipelines(t *testing.T, release string, files []string) (saved []*stored.Pipeline) {
	text, err := os.ReadFile("testdata/connectors-" + release + ".txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		m := stored.Member{Config: definition.Settings{}, Role: api.RoleSource}
		for _, pair := range storedKey.FindAllStringSubmatch(line, -1) {
			m.Config[pair[1]], _ = strconv.Unquote(pair[2])
		}
		m.Name = m.Config["name"]
		switch m.Part = strings.Split(m.Name, ".")[1]; {
		case strings.Count(m.Name, ".") > 2:
			m.Role = api.RoleStep
		case m.Part[0] == 't':
			m.Role = api.RoleTarget
		case m.Part == "s0":
			saved = append(saved, &stored.Pipeline{Spec: storedSpecOf(t, release, files[len(saved)]), ID: "id", Index: 1})
		}
		saved[len(saved)-1].Members = append(saved[len(saved)-1].Members, m)
	}
	if len(saved) != len(files) {
		t.Fatalf("%d pipelines for %d files", len(saved), len(files))
	}
	return saved
}

// storedSpecOf returns the spec that a release has stored for a file. It does not validate the file.
func storedSpecOf(t *testing.T, release, file string) (spec api.PipelineSpec) {
	if err := yaml.Unmarshal([]byte(file), &spec); err != nil {
		t.Fatal(err)
	}
	if release == "0.6" {
		spec.Enums = definition.ChooseEnums(parseRenamed(t, file))
	}
	return spec
}

// parseRenamed parses a file after the upgrade step for on_error.
func parseRenamed(t *testing.T, file string) api.PipelineSpec {
	return fixture.Parse(t, strings.ReplaceAll(file, "on_error: park", "on_error: suspend-row"))
}

// A converted definition states all choices: a new pipeline with it would have the same connectors.
func TestReleasedPipelinesContinue(t *testing.T) {
	t.Parallel()
	for release, files := range map[string][]string{
		"0.3": releasedFiles(), "0.4": filesOfRelease4(), "0.5": filesOfRelease5(), "0.6": filesOfRelease6(),
	} {
		for i, old := range releasedPipelines(t, release, files) {
			p := Convert(old, fmt.Sprintf(`{"heals": %t}`, release != "0.3"), noEdits{})
			name := fmt.Sprintf("release %s, %s", release, files[i])
			requireStated(t, name, p)
			for j, m := range p.Members {
				if m.Name != old.Members[j].Name || strings.Contains(m.Config[config.PlacementLabels], "feature.") {
					t.Errorf("%s: %s has become %v", name, old.Members[j].Name, m.Config)
				}
			}
			if release == "0.6" && prepare(t, p, parseRenamed(t, files[i])).Action != api.PlanUnchanged {
				t.Errorf("%s: the file differs from the converted %+v", name, p.Spec)
			}
		}
	}
}
