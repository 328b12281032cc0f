package pipelinetest

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors/connectortest"
	"github.com/millrace/millrace/internal/dev/testkit"
)

const peopleTable = `CREATE TABLE people (id int PRIMARY KEY, email varchar(99), phone varchar(99));
	INSERT INTO people VALUES (1, 'secret', 'secret')`

// outageRun has targets behind proxies.
type outageRun struct {
	tableRun
	targets []string
	proxies []*connectortest.Proxy
	copies  []target
	hook    *inbox
}

// behind returns the address of a new proxy.
func (r *outageRun) behind(address string) string {
	r.proxies = append(r.proxies, connectortest.NewProxy(r.t, address))
	return r.proxies[len(r.proxies)-1].Addr()
}

func (r *outageRun) add(kind string) {
	t := r.t
	var address, keys string
	switch kind {
	case "http":
		r.hook, address = httpInbox(t)
	case "redis":
		_, server := testkit.Queue(t, kind)
		address = "redis://" + server + "/0?stream=" + testkit.UniqueName("shop")
	case "rabbitmq":
		_, rest, _ := strings.Cut(rejectingRabbitMQ(r.node).keys, `"`)
		address = strings.NewReplacer(`"`, "", "${table}", "other").Replace(rest) // that key has a queue
	case "kafka":
		address = "kafka://" + testkit.Kafka(t) + "/" + testkit.UniqueName("shop")
	case "s3":
		s3 := testkit.S3Server(t)
		r.targets = append(r.targets, fmt.Sprintf(
			`{name: s3, url: "s3://%s:%s@%s/raw", config: {store.url: "http://%s"}}`,
			s3.AccessKey, s3.SecretKey, s3.Bucket(t), r.behind(s3.Addr)))
		return
	default:
		if kind == "mariadb" {
			keys = ", for: application"
		}
		r.copies = append(r.copies, newTarget(t, kind, r.source))
		address = r.copies[len(r.copies)-1].url
	}
	parsed, err := url.Parse(address)
	check(t, err)
	address = strings.Replace(address, parsed.Host, r.behind(parsed.Host), 1)
	r.targets = append(r.targets, fmt.Sprintf("{name: %s, url: %q%s}", kind, address, keys))
}

func (r *outageRun) file(steps string) string {
	return fmt.Sprintf("{pipeline: copy, sources: [{url: %q}], steps: [%s], targets: [%s]}",
		r.source.url(), steps, strings.Join(r.targets, ", "))
}

// maskDuring applies steps between the begin and the end of an outage of all targets.
func (r *outageRun) maskDuring(begin, end func(*connectortest.Proxy), steps string, id int, column string) {
	t := r.t
	for _, proxy := range r.proxies {
		begin(proxy)
	}
	r.write(fmt.Sprintf("INSERT INTO people VALUES (%d, 'secret', 'secret')", id))
	start := time.Now()
	out := r.apply(r.file(steps))
	t.Logf("the edit took %v", time.Since(start))
	if count := strings.Count(out, "which is unavailable"); count < len(r.copies) {
		t.Errorf("the plan warns of %d targets:\n%s", count, out)
	}
	r.write(fmt.Sprintf("INSERT INTO people VALUES (%d, 'later-email', 'later-phone')", id+1))
	for _, proxy := range r.proxies {
		end(proxy)
	}
	r.wait("copy")
	for _, tg := range r.copies {
		rows := tg.read([]string{"people"})["people"].rows
		if got := valuesOf(rows, column); len(got) != id+1 || strings.Trim(strings.Join(got, ""), "*") != "" {
			t.Errorf("%s has %q in %s", tg.kind, got, column)
		}
	}
	if r.hook == nil {
		return
	}
	posted := strings.Join(r.hook.all(), "\n")
	for _, id := range []int{id, id + 1} {
		if !strings.Contains(posted, fmt.Sprintf(`"id":"%d"`, id)) {
			t.Errorf("the endpoint lacks row %d:\n%s", id, posted)
		}
	}
	at := strings.Index(posted, fmt.Sprintf(`"id":"%d"`, id+1))
	if strings.Contains(posted[max(at, 0):], "later-"+column) {
		t.Errorf("the endpoint got an unmasked %s:\n%s", column, posted)
	}
}

func TestMaskWhileTargetsAreDown(t *testing.T) {
	testkit.Integration(t, "the servers of most targets")
	t.Parallel()
	for _, kinds := range []string{"postgres+mariadb+http+redis", "clickhouse+mongodb+s3", "opensearch+kafka+rabbitmq"} {
		t.Run(kinds, func(t *testing.T) {
			r := &outageRun{source: postgresDatabase(t, "REPLICATION"), node: startNode(t)}
			r.write(peopleTable)
			for kind := range strings.SplitSeq(kinds, "+") {
				r.add(kind)
			}
			r.apply(r.file(""))
			r.wait("copy")
			const email, phone = `{mapping: 'row.change("email", "*")'}`, `{mapping: 'row.change("phone", "*")'}`
			r.maskDuring((*connectortest.Proxy).Down, (*connectortest.Proxy).Up, email, 2, "email")
			r.maskDuring((*connectortest.Proxy).Stall, (*connectortest.Proxy).Resume, email+","+phone, 4, "phone")
		})
	}
}

// The survey of a source lacks the columns that its config excludes, so only a real one shows that
// the plan still finds them.
func TestPlanRefusesMisspelledColumns(t *testing.T) {
	testkit.Integration(t, "database servers")
	t.Parallel()
	n := startNode(t)
	for _, kind := range []string{"postgres", "mariadb"} {
		source := sourceServer(t, kind)(t)
		for statement := range strings.SplitSeq(peopleTable, ";") {
			execute(t, source.db, statement)
		}
		to := newTarget(t, "postgres", source).url
		text := func(keys string) string {
			return fmt.Sprintf("{pipeline: %s, sources: [{url: %q, config: {%s}}], targets: [{url: %q}]}",
				kind, source.url(), keys, to)
		}
		for _, key := range []string{"column.exclude.list", "column.mask.hash.SHA-256.with.salt.pepper"} {
			file := filepath.Join(t.TempDir(), "pipeline.yaml")
			check(t, os.WriteFile(file, []byte(text(key+": "+source.schema()+".people.emial")), 0o600))
			out, err := n.command("apply", "-f", file).CombinedOutput()
			advises := strings.Contains(string(out), "Did you mean "+source.schema()+".people.email?")
			if err == nil || !advises || strings.Contains(string(out), "pepper") {
				t.Errorf("%s in %s: %v\n%s", key, kind, err, out)
			}
		}
		const excluded = `column.exclude.list: '.*\.email'`
		n.apply(text(excluded))
		n.wait(kind)
		execute(t, source.db, "ALTER TABLE people DROP COLUMN email")
		out := n.apply(text(excluded + `, column.mask.with.3.chars: '.*\.phone'`))
		if !strings.Contains(out, "no table has") {
			t.Errorf("no warning of the dropped column in %s:\n%s", kind, out)
		}
	}
}
