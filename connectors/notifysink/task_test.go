package notifysink

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/webclient"
	"github.com/millrace/millrace/connectors/record"
	"github.com/millrace/millrace/internal/dev/testkit/mailbox"
)

// kept are notes that outlive a task, as those in the topic do.
type kept map[string]json.RawMessage

func (k kept) Load(context.Context) (map[string]json.RawMessage, error) { return k, nil }

func (k kept) Save(_ context.Context, notes ...connectors.Note) error {
	for _, n := range notes {
		if n.Value == nil {
			delete(k, n.Name)
		} else {
			k[n.Name] = n.Value
		}
	}
	return nil
}

func opened(t testing.TB, config map[string]string, change func(*connectors.TaskContext)) *task {
	t.Helper()
	tc := connectors.TaskContext{Connector: "alerts", Tasks: 1, Epoch: 1, Config: config, Logger: slog.New(slog.DiscardHandler)}
	if change != nil {
		change(&tc)
	}
	k := &task{}
	t.Cleanup(func() { _ = k.Close() })
	if err := k.Open(t.Context(), tc); err != nil {
		t.Fatal(err)
	}
	return k
}

func put(t testing.TB, k *task, records ...record.Record) {
	t.Helper()
	if err := k.Put(t.Context(), records); err != nil {
		t.Fatal(err)
	}
	if err := k.Flush(t.Context()); err != nil {
		t.Fatal(err)
	}
}

func changeOf(offset int64, before, after record.Row) record.Record {
	r := orderOf(offset, "")
	op := record.OpUpdate
	if after == nil {
		op = record.OpDelete
	}
	r.Value = &record.ChangeEvent{Table: orders, Op: op, Before: before, After: after, Source: record.Source{TimeMS: time.Now().UnixMilli()}}
	return r
}

// A condition passes over what it is not true for, and what it can't compare; a column that is not there blames the record.
func TestCondition(t *testing.T) {
	t.Parallel()
	url, texts := robot(t, "slack", nil)
	cases := map[string]string{
		`row.total > 100`: "2,4", `op == "delete"`: "3", `"status" in changed && after.status == "paid"`: "2", `after.total > 100`: "2,4", `before.total < row.total`: "2", `row.note > 5`: "", `table == "orders" && !(op in ["update"])`: "3",
	}
	for condition, want := range cases {
		k := opened(t, configOf("slack", url, map[string]string{Condition: condition, Template: "{{row.id}}", RatePerMin: "0"}), nil)
		put(
			t, k, changeOf(1, row(1, "5", "new"), row(1, "5", "new")), changeOf(2, row(2, "5.00", "new"), row(2, "1000.50", "paid")),
			changeOf(3, row(3, "7", "new"), nil), changeOf(4, row(4, "101", "new"), row(4, "101", "sent")),
		)
		if got := strings.Join(texts(), ","); got != want {
			t.Errorf("%s: %s, want %s", condition, got, want)
		}
	}
	k := opened(t, configOf("slack", url, map[string]string{Condition: "row.amount > 1"}), nil)
	err := k.Put(t.Context(), []record.Record{changeOf(1, nil, row(1, "5", "new"))})
	if len(connectors.Blamed(err)) != 1 || !strings.Contains(err.Error(), "amount") {
		t.Errorf("a column that is not there: %v", err)
	}
}

// I3: whatever comes again after a crash is told once: by its place, and by its key within the window. What is new in a topic that was made anew, or
// behind an offset that somebody has set back, is told.
func TestRestart(t *testing.T) {
	t.Parallel()
	url, texts := robot(t, "slack", nil)
	config := configOf("slack", url, map[string]string{Template: "{{row.id}} {{row.status}}", Title: "", RatePerMin: "0", QuietKey: "{{row.status}}", QuietWindow: "60000"})
	notes := kept{}
	at := func(epoch, void uint64) *task {
		return opened(t, config, func(tc *connectors.TaskContext) {
			tc.Notes, tc.Epoch, tc.VoidBelow = notes, epoch, func(connectors.TopicPartition) uint64 { return void }
		})
	}
	records := []record.Record{orderOf(1, "a"), orderOf(2, "b"), orderOf(3, "a"), orderOf(4, "c")}
	check := func(what, want string) {
		t.Helper()
		if got := strings.Join(texts(), ","); got != want {
			t.Errorf("%s: %q, want %q", what, got, want)
		}
	}
	put(t, at(1, 0), records[:2]...)
	check("first", "1 a,2 b")
	put(t, at(2, 0), records...)
	check("after a crash", "4 c")
	fresh := orderOf(0, "d")
	fresh.TimestampMS += 1_000_000
	put(t, at(3, 0), fresh)
	check("a topic that was made anew", "0 d")
	delete(config, QuietKey)
	put(t, at(4, 0), fresh)
	check("and after another crash", "")
	put(t, at(9, 8), fresh)
	check("set back", "0 d")
}

// I3: a task that is told to stop while a message is on its way waits for the answer and notes it, and sends no other: the next task does not send it again.
func TestStopWhileSending(t *testing.T) {
	t.Parallel()
	ctx, stop := context.WithCancel(t.Context())
	url, texts := robot(t, "slack", func(http.ResponseWriter) bool {
		stop()
		time.Sleep(100 * time.Millisecond)
		return false
	})
	notes := kept{}
	config := configOf("slack", url, map[string]string{Template: "{{row.status}}", RatePerMin: "0"})
	keep := func(tc *connectors.TaskContext) { tc.Notes = notes }
	records := []record.Record{orderOf(1, "a"), orderOf(2, "b")}
	if err := opened(t, config, keep).Put(ctx, records); !errors.Is(err, context.Canceled) {
		t.Errorf("it was told to stop, and ended with %v", err)
	}
	if got := strings.Join(texts(), ","); got != "a" {
		t.Errorf("the task that stopped has sent %q", got)
	}
	put(t, opened(t, config, keep), records...)
	if got := strings.Join(texts(), ","); got != "b" {
		t.Errorf("the next one has sent %q, want b", got)
	}
}

// I5: a message of several rows that breaks off between them goes on with the rows that are left.
func TestRowsOfOneMessage(t *testing.T) {
	t.Parallel()
	asked := 0
	url, texts := robot(t, "slack", func(w http.ResponseWriter) bool {
		if asked++; asked == 2 {
			w.WriteHeader(http.StatusForbidden)
		}
		return asked == 2
	})
	notes := kept{}
	records := []record.Record{orderOf(5, "a"), orderOf(5, "b"), orderOf(5, "c")}
	for i := range records {
		records[i].Nth = int32(i)
	}
	for range 2 {
		k := opened(t, configOf("slack", url, map[string]string{Template: "{{row.status}}", RatePerMin: "0"}), func(tc *connectors.TaskContext) { tc.Notes = notes })
		_ = k.Put(t.Context(), records)
	}
	if got := strings.Join(texts(), ","); got != "a,b,c" {
		t.Errorf("%s, want each row once", got)
	}
}

// What waits for the rate limit goes into one message, or each into its own; nothing is lost, and no more is sent than the limit allows.
func TestDigest(t *testing.T) {
	t.Parallel()
	var times []time.Time
	url, texts := robot(t, "slack", func(http.ResponseWriter) bool { times = append(times, time.Now()); return false })
	var records []record.Record
	for i := range int64(10) {
		records = append(records, orderOf(i, "new"))
	}
	for mode, want := range map[string]string{digestNever: "0|1|2|3|4|5|6|7|8|9", digestBusy: "0|1|2345|6789", digestAlways: "0123|4567|89"} {
		times = nil
		k := opened(t, configOf("slack", url, map[string]string{Template: "{{for e in events}}{{e.row.id}}{{end}}", Digest: mode, DigestMax: "4"}), nil)
		per := 500 * time.Millisecond
		if mode == digestBusy {
			per = 5 * time.Second // the third message must meet the limit, also on a busy machine
		}
		k.limits = []limit{{2, per}}
		put(t, k, records...)
		if got := strings.Join(texts(), "|"); got != want {
			t.Errorf("%s: %s, want %s", mode, got, want)
		}
		for i := 2; i < len(times); i++ {
			if d := times[i].Sub(times[i-2]); d < per-20*time.Millisecond {
				t.Errorf("%s: three messages within %v", mode, d)
			}
		}
	}
	// A text that is too long for the service is told in parts, and a single one is cut.
	url, texts = robot(t, "wecom", nil)
	k := opened(t, configOf("wecom", url, map[string]string{Template: "{{row.id}}" + strings.Repeat("0", 900), Digest: digestAlways}), nil)
	put(t, k, records[:5]...)
	if got := texts(); len(got) != 3 || len(got[0]) > 2048 {
		t.Errorf("%d messages", len(got))
	}
	k = opened(t, configOf("wecom", url, map[string]string{Template: strings.Repeat("0", 3000)}), nil)
	put(t, k, records[0])
	if got := texts(); len(got) != 1 || !strings.HasSuffix(got[0], "0 …") {
		t.Errorf("a long text: %q", got)
	}
	k = opened(t, configOf("wecom", url, map[string]string{Title: strings.Repeat("long ", 1000), Template: "x"}), nil)
	put(t, k, records[0])
	if got := texts(); len(got) != 1 || !strings.HasSuffix(got[0], " …\nx") {
		t.Errorf("a short text with a long title: %q", got)
	}
	for _, title := range []string{"a title", strings.Repeat("long ", 1000)} {
		for _, format := range []string{"text", "markdown"} {
			k = opened(t, configOf("wecom", url, map[string]string{Title: title, Format: format, Template: strings.Repeat("0", 5000)}), nil)
			put(t, k, records[0])
			if got := texts(); len(got) != 1 || len(got[0]) < 1000 {
				t.Errorf("a long %s with a title of %d bytes: %d messages", format, len(title), len(got))
			}
		}
	}
}

// A delete and its tombstone are one, also with a crash between them; plain rows and old events are as the config says.
func TestEvents(t *testing.T) {
	t.Parallel()
	url, texts := robot(t, "slack", nil)
	notes := kept{}
	config := configOf("slack", url, map[string]string{Template: "", Title: "{{op}}{{for k in keys}} {{row[k]}}{{end}}{{for c in changed}} {{c}}:{{before[c]}}>{{after[c]}}{{end}}", RatePerMin: "0", MaxAge: "3600000"})
	bare := &record.Table{Name: "orders", MessageKey: []int{0}, Columns: orders.Columns[:1]}
	tombstone := orderOf(3, "")
	tombstone.Value = &record.ChangeEvent{Table: bare, Op: record.OpDelete, Before: record.Row{record.Int(9)}}
	for _, r := range []record.Record{changeOf(1, row(1, "5", "new"), row(1, "5", "paid")), changeOf(2, row(9, "5", "new"), nil), tombstone, orderOf(4, "old")} {
		put(t, opened(t, config, func(tc *connectors.TaskContext) { tc.Notes = notes }), r)
	}
	if got, want := texts(), []string{"update 1 status:new&gt;paid\n", "delete 9\n"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

// A message of several events has the text of each; a request that is of one event is made for each, so that nobody gets what is another's.
func TestTogether(t *testing.T) {
	t.Parallel()
	url, texts := robot(t, "webhook", nil)
	for name, x := range map[string]struct {
		config map[string]string
		want   string
	}{
		"defaults":          {map[string]string{}, "orders: create (+1)|orders create id=1, id: 1, total: 12.50, status: a\norders create id=2, id: 2, total: 12.50, status: b"},
		"each":              {map[string]string{Title: "New", Template: "{{row.id}}\n"}, "New|1\n2"},
		"all":               {map[string]string{Title: "{{count}} new", Template: "{{events.map(e, e.row.id).join(', ')}}"}, "2 new|1, 2"},
		"one that is alone": {map[string]string{Template: "{{row.id}}", Digest: digestNever}, "orders: create|1 orders: create|2"},
		"body":              {map[string]string{Body: `{"text":"{{row.id}}: {{text}}","all":{{events}}}`, Template: "{{connector}} {{row.status}}", Digest: digestBusy}, "1: alerts a 2: alerts b"},
	} {
		config := configOf("webhook", url, map[string]string{Digest: digestAlways, Body: `{"text":"{{title}}|{{text}}"}`})
		delete(config, Title)
		delete(config, Template)
		maps.Copy(config, x.config)
		put(t, opened(t, config, nil), orderOf(1, "a"), orderOf(2, "b"))
		if got := strings.Join(texts(), " "); got != x.want {
			t.Errorf("%s\ngot  %q\nwant %q", name, got, x.want)
		}
	}
}

// What is wrong with a template is said with the config, and one that makes too much blames its event.
func TestTemplates(t *testing.T) {
	t.Parallel()
	for name, x := range map[string]struct{ key, value, want string }{
		"member":  {Template, "{{for e in events}}{{e.tabel}}{{end}}", "line 1, column 23: undefined field 'tabel' (did you mean 'table'?)"},
		"type":    {Title, "{{if op}}x{{end}}", "if needs true or false"},
		"key":     {QuietKey, "{{count}}", "undeclared reference to 'count'"},
		"body":    {Body, "To=1&Body={{text}}", "the result of the template is not JSON; for a request that is not JSON"},
		"digest":  {Body, `{"to":{{row.id}}}`, Digest},
		"compare": {Condition, "op > 5", "no matching overload"},
	} {
		config := configOf("webhook", "http://127.0.0.1/", map[string]string{Digest: digestAlways, x.key: x.value})
		_, problems := spec.Parse(config)
		if len(problems) != 1 || !strings.Contains(problems[0].Message, x.want) {
			t.Errorf("%s: %+v, want %s", name, problems, x.want)
		}
	}
	k := opened(t, configOf("webhook", "http://127.0.0.1/", map[string]string{Template: "{{row.status}}{{row.status}}"}), nil)
	if err := k.Put(t.Context(), []record.Record{orderOf(1, strings.Repeat("x", maxText*2/3))}); len(connectors.Blamed(err)) != 1 || !strings.Contains(err.Error(), "larger than 1024 KiB") {
		t.Errorf("a long text: %.300v", err)
	}
}

// Values print as people write them, and keep their digits.
func TestValues(t *testing.T) {
	t.Parallel()
	for want, x := range map[string]struct {
		c record.Column
		d record.Datum
	}{
		"12345678901234567890.10":     {record.Column{Family: record.FamilyDecimal}, record.Text([]byte("12345678901234567890.10"))},
		`"2023-11-14 22:13:20.5"`:     {record.Column{Family: record.FamilyTimestamp}, record.Int(1_700_000_000_500_000)},
		`"b"`:                         {record.Column{Family: record.FamilyEnum, Values: []string{"a", "b"}}, record.Uint(2)},
		`"a,c"`:                       {record.Column{Family: record.FamilySet, Values: []string{"a", "b", "c"}}, record.Uint(5)},
		`{"a":[1]}`:                   {record.Column{Family: record.FamilyJSON}, record.Text([]byte(`{"a":[1]}`))},
		"true":                        {record.Column{Family: record.FamilyBoolean}, record.Uint(1)},
		"null":                        {record.Column{Family: record.FamilyInt}, record.Null()},
		`"NaN"`:                       {record.Column{Family: record.FamilyNumeric}, record.Text([]byte("NaN"))},
		`"00ff"`:                      {record.Column{Family: record.FamilyBinary}, record.Bytes([]byte{0, 255})},
		fmt.Sprint(uint64(1)<<63 + 1): {record.Column{Family: record.FamilyBigInt}, record.Uint(1<<63 + 1)},
	} {
		if got := string(value(&x.c, x.d)); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}

// Who is in mail.cc gets the mail too.
func TestMailCopies(t *testing.T) {
	t.Parallel()
	box := mailbox.Start(t, false)
	host, port, err := net.SplitHostPort(box.Addr)
	if err != nil {
		t.Fatal(err)
	}
	k := opened(t, map[string]string{
		Channel: "mail", SMTPHost: host, SMTPPort: port, webclient.User: mailbox.User, webclient.Password: mailbox.Password, webclient.SSLCA: box.CA,
		MailFrom: "alerts@example.com", MailTo: "ops@example.com", MailCc: "Boss <boss@example.com>", Template: "hello",
	}, nil)
	put(t, k, changeOf(1, nil, row(1, "1", "new")))
	if m := box.Mails(); len(m) != 1 || !slices.Equal(m[0].To, []string{"ops@example.com", "boss@example.com"}) {
		t.Errorf("%+v", m)
	}
}

// Updates without old values can never satisfy a condition on the change, so the status says so.
func TestConditionWithoutOldValues(t *testing.T) {
	t.Parallel()
	url, _ := robot(t, "slack", nil)
	for condition, want := range map[string]int{`"status" in changed`: 1, `row.status == "changed"`: 0} {
		var found []connectors.Finding
		config := configOf("slack", url, map[string]string{Condition: condition, RatePerMin: "0"})
		k := opened(t, config, func(tc *connectors.TaskContext) {
			tc.Findings = func(_ string, list []connectors.Finding) { found = list }
		})
		before, after := row(1, "5", "new"), row(1, "5", "paid")
		if put(t, k, changeOf(1, after, after)); len(found) != want {
			t.Errorf("%s: the findings are %v, want %d", condition, found, want)
		}
		if put(t, k, changeOf(2, before, after), changeOf(3, after, after)); len(found) > 0 {
			t.Errorf("%s: after an update with old values, the findings are %v", condition, found)
		}
	}
}
