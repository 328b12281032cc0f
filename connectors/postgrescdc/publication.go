package postgrescdc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/cdc"
)

// publication is what the catalog says of one.
type publication struct {
	all, viaRoot                bool
	insert, update, del, truncs bool
	schemas                     bool // it has all tables of some schemas
	lists                       bool // it has some columns alone of some tables
	owned                       bool
	generated                   bool // it has stored generated columns
	// version is the transaction that last changed its row.
	oid, owner, version uint32
}

func (c *conn) publication(ctx context.Context, name string, version int) (*publication, error) {
	root, trunc, schemas, lists := "false", "true", "false", "false"
	if version >= 110000 {
		trunc = "pubtruncate"
	}
	if version >= 130000 {
		root = "pubviaroot"
	}
	if version >= 150000 {
		schemas = "EXISTS (SELECT 1 FROM pg_publication_namespace WHERE pnpubid=p.oid)"
		lists = "EXISTS (SELECT 1 FROM pg_publication_rel WHERE prpubid=p.oid AND prattrs IS NOT NULL)" // pg_publication_tables names all columns where there is no list
	}
	generated := "false"
	if c.major() >= generatedSince {
		generated = "pubgencols='s'"
	}
	row, err := c.one(ctx, fmt.Sprintf("SELECT puballtables, %s, pubinsert, pubupdate, pubdelete, %s, %s, %s, pg_has_role(pubowner, 'USAGE'), %s, "+
		"p.oid, pubowner, p.xmin FROM pg_publication p WHERE pubname=%s",
		root, trunc, schemas, lists, generated, quoteText(name)))
	if err != nil || row == nil {
		return nil, err
	}
	is := func(column int) bool { return row[column] == "t" }
	return &publication{
		all: is(0), viaRoot: is(1), insert: is(2), update: is(3), del: is(4), truncs: is(5),
		schemas: is(6), lists: is(7), owned: is(8), generated: is(9),
		oid: oidOf(row[10]), owner: oidOf(row[11]), version: oidOf(row[12]),
	}, nil
}

// publishedTable is a table as a publication has it: some of its columns (empty: all), and rows that meet a condition.
type publishedTable struct {
	id      tableID
	columns []string
	filter  string
}

// published lists the tables of a publication; only those among ids, unless that is nil.
func (c *conn) published(ctx context.Context, name string, ids []tableID) ([]publishedTable, error) {
	where := ""
	if ids != nil {
		where = " AND (schemaname, tablename) IN " + nameList(ids)
	}
	extra := "NULL, NULL"
	if c.major() >= 15 {
		extra = "(SELECT string_agg(quote_ident(a), ',') FROM unnest(attnames) a), rowfilter"
	}
	rows, err := c.query(ctx, fmt.Sprintf("SELECT schemaname, tablename, %s FROM pg_publication_tables WHERE pubname=%s%s ORDER BY 1, 2", extra, quoteText(name), where))
	if err != nil {
		return nil, err
	}
	out := make([]publishedTable, len(rows))
	for i, r := range rows {
		out[i] = publishedTable{tableID{r[0], r[1]}, splitIdents(r[2]), r[3]}
	}
	return out, nil
}

// root says whether the publication shows partitioned tables in the place of their partitions.
func (s *settings) root(info *serverInfo) bool {
	if info.pub != nil {
		return info.pub.viaRoot
	}
	return s.viaRoot
}

// wanted are the tables that a publication of the filtered kind has.
func (s *settings) wanted(info *serverInfo) []found {
	var out []found
	for _, t := range info.tables {
		if viaRoot := s.root(info); viaRoot && t.partition || !viaRoot && t.partitioned {
			continue
		}
		out = append(out, t)
	}
	return out
}

// inspectPublication checks that the publication is there or can be made.
func (s *settings) inspectPublication(
	ctx context.Context, c *conn, info *serverInfo, superuser bool,
) (cdc.Refusals, error) {
	var problems cdc.Refusals
	var err error
	if info.pub, err = c.publication(ctx, s.publication, info.version); err != nil {
		return nil, err
	}
	var list []publishedTable
	if info.pub != nil {
		list, err = c.published(ctx, s.publication, nil)
	}
	if err != nil {
		// The query fails if the publication is dropped meanwhile, as at the end of a cut-over.
		if now, errAgain := c.publication(ctx, s.publication, info.version); errAgain != nil || now != nil {
			return nil, err
		}
		info.pub = nil
	}
	if pub := info.pub; pub != nil {
		info.have = map[tableID]publishedTable{}
		for _, t := range list {
			info.have[t.id] = t
		}
		if !pub.insert || !pub.update || !pub.del {
			problems.Add(connectors.CodeLogIncomplete, keyPublication, s.publication,
				"Publication %s leaves out some kinds of changes", s.publication).
				Advise("run ALTER PUBLICATION %s SET (publish = 'insert, update, delete, truncate')", quoteName(s.publication))
		}
		return problems, nil
	}
	var missing []string
	for _, t := range s.wanted(info) {
		if !s.polls() || t.told && len(t.untold) == 0 && (!t.ambiguous || !s.Shape.Stream) {
			missing = append(missing, t.id.quoted())
		}
	}
	switch {
	case s.autocreate == "disabled":
		problems.Add(connectors.CodeInvalidConfig, keyPublication, s.publication,
			"Publication %s does not exist", s.publication).
			Advise("run CREATE PUBLICATION %s FOR TABLE %s, or set %s=filtered", quoteName(s.publication),
				cmp.Or(some(missing), "…"), configdef.Ref(keyAutocreate))
	case s.autocreate == "all_tables" && superuser:
		untold, err := c.query(ctx, "SELECT n.nspname, c.relname FROM pg_class c JOIN pg_namespace n ON n.oid=c.relnamespace WHERE c.relkind='r' AND c.relpersistence='p' "+
			"AND n.nspname NOT LIKE 'pg\\_%' AND n.nspname<>'information_schema' AND NOT "+told+" ORDER BY 1, 2")
		if err != nil {
			return nil, err
		}
		var list []string
		for _, r := range untold {
			id := tableID{r[0], r[1]}
			if !slices.ContainsFunc(info.tables, func(t found) bool { return t.id == id }) { // those are refused with the others
				list = append(list, id.quoted())
			}
		}
		if len(list) > 0 {
			problems.Add(connectors.CodeNoKey, keyAutocreate, s.autocreate,
				"A publication for all tables would make all UPDATE and DELETE statements fail on %s, which have neither "+
					"primary key nor replica identity", some(list)).
				Advise("set %s=filtered, or run ALTER TABLE … REPLICA IDENTITY FULL", configdef.Ref(keyAutocreate))
		}
		var virtual []string
		for id := range info.generated {
			if info.lacksGenerated(id) && !slices.ContainsFunc(info.tables, func(t found) bool { return t.id == id }) {
				virtual = append(virtual, id.quoted())
			}
		}
		if slices.Sort(virtual); len(virtual) > 0 {
			r := s.generatedRefusal(keyAutocreate, s.autocreate, virtual)
			r.Fix += r.Mentions.Sprintf(". With %s=filtered, the publication has only captured tables",
				configdef.Ref(keyAutocreate))
			problems = append(problems, r)
		}
	case s.autocreate == "all_tables":
		problems.Add(connectors.CodeMissingPrivilege, keyAutocreate, s.autocreate,
			"Only a superuser can create a publication for all tables").
			Advise("ask one to run CREATE PUBLICATION %s FOR ALL TABLES, or set %s=filtered", quoteName(s.publication),
				configdef.Ref(keyAutocreate))
	case s.autocreate == "filtered" && !info.mayCreate:
		grants := fmt.Sprintf("run GRANT CREATE ON DATABASE %s TO %s", quoteName(s.db), quoteName(s.user))
		if slices.ContainsFunc(info.tables, func(t found) bool { return !t.owned }) {
			grants += " and " + s.joinOwners()
		}
		problems.Add(connectors.CodeMissingPrivilege, keyUser, s.user,
			"User %q may not create publication %s", s.user, s.publication).
			Advise("%s, or ask an owner of the tables to run CREATE PUBLICATION %s FOR TABLE %s", grants,
				quoteName(s.publication), cmp.Or(some(missing), "…"))
	}
	return problems, nil
}

// refusals says why tables can't be captured, and which they are.
func (s *settings) refusals(info *serverInfo, tables []found) (problems cdc.Refusals, refused map[tableID]bool) {
	pub, viaRoot := info.pub, s.root(info)
	var unreadable, hidden, missing, lacking, foreign, unowned, failing, generated, missed []string
	refused = map[tableID]bool{}
	note := func(list *[]string, id tableID) {
		*list = append(*list, id.quoted())
		refused[id] = true
	}
	for _, t := range tables {
		if !t.readable && !s.isOnlyContext(t.id) {
			note(&unreadable, t.id)
		}
		if t.missed && !viaRoot && s.listed != "" {
			note(&missed, t.id)
		}
		if _, ok := info.have[t.id]; ok || t.partition && viaRoot || t.partitioned && !viaRoot {
			continue
		}
		if t.hidden {
			note(&hidden, t.id)
		}
		if t.polled {
			continue
		}
		missing = append(missing, t.id.quoted())
		if s.autocreate != "filtered" && pub != nil {
			note(&lacking, t.id)
		}
		switch {
		case s.autocreate != "filtered":
		case pub != nil && !pub.owned:
			note(&foreign, t.id)
		case !t.owned && (pub != nil || info.mayCreate):
			note(&unowned, t.id)
		}
		makes := s.autocreate == "filtered" || s.autocreate == "all_tables" && pub == nil
		if makes && t.partitioned && len(t.untold) > 0 {
			failing, refused[t.id] = append(failing, t.untold...), true // what counts is the partitions' own
		} else if makes && t.writersFail() { // of a partitioned one for the partitions to come
			note(&failing, t.id)
		} else if makes && info.lacksGenerated(t.id) {
			note(&generated, t.id)
		}
	}
	if len(generated) > 0 {
		problems = append(problems, s.generatedRefusal(keyTableInclude, strings.Join(generated, ","), generated))
	}
	if len(unreadable) > 0 {
		problems.Add(connectors.CodeMissingPrivilege, keyUser, s.user,
			"User %q may not read %s", s.user, some(unreadable)).
			Advise("run GRANT SELECT ON %s TO %s (and GRANT USAGE ON their schemas)", some(unreadable), quoteName(s.user))
	}
	if len(hidden) > 0 {
		problems = append(problems, s.rowSecurityRefusal(hidden))
	}
	if len(lacking) > 0 {
		problems.Add(connectors.CodeTableNotCaptured, keyPublication, s.publication,
			"Publication %s lacks %s", s.publication, some(lacking)).
			Advise(
				"run ALTER PUBLICATION %s ADD TABLE %s, set %s, or leave the tables out with %s or %s", quoteName(s.publication),
				some(lacking), configdef.Ref(keyAutocreate+"=filtered"), configdef.Ref(keyTableExclude),
				configdef.Ref(keyTableInclude))
	}
	if len(foreign) > 0 {
		problems.Add(connectors.CodeMissingPrivilege, keyPublication, s.publication,
			"Publication %s lacks %s, and user %q is not its owner and cannot add tables", s.publication, some(foreign), s.user).
			Advise("ask the owner to run %s, or set another name so that Millrace creates its own publication",
				publicationSQL(s, pub, foreign))
	}
	if len(unowned) > 0 {
		problems.Add(connectors.CodeMissingPrivilege, keyUser, s.user,
			"User %q does not own %s, and only owners can add tables to a publication", s.user, some(unowned)).
			Advise("ask an owner to run %s, or %s", publicationSQL(s, pub, missing), s.joinOwners())
	}
	if len(missed) > 0 {
		way := configdef.Phrasef("set %s=true", configdef.Ref(keyViaRoot))
		if pub != nil {
			way = configdef.Phrasef("run ALTER PUBLICATION %s SET (publish_via_partition_root = true)",
				quoteName(s.publication))
		}
		problems.Add(connectors.CodeTableNotCaptured, s.listed, strings.Join(missed, ","),
			"The rows of %s are in partitions with their own names, and %s matches none of them, so Millrace would "+
				"capture nothing", some(missed), configdef.Ref(s.listed)).
			Advise("match the partitions too, or %s", way)
	}
	if len(failing) > 0 {
		problems.Add(connectors.CodeNoKey, keyTableInclude, strings.Join(failing, ","),
			"Tables without primary key and replica identity cannot be published safely: all UPDATE and DELETE statements "+
				"on %s would fail from then on", some(failing)).
			Advise("give them a primary key, run ALTER TABLE … REPLICA IDENTITY FULL, or leave them out")
	}
	return problems, refused
}

// joinOwners returns the advice that lets the user publish the tables of other roles.
func (s *settings) joinOwners() string {
	return fmt.Sprintf("make the user a member of each table's owner (GRANT OWNER_ROLE TO %s)", quoteName(s.user))
}

func publicationSQL(s *settings, pub *publication, missing []string) string {
	if pub == nil {
		return fmt.Sprintf("CREATE PUBLICATION %s FOR TABLE %s", quoteName(s.publication), some(missing))
	}
	return fmt.Sprintf("ALTER PUBLICATION %s ADD TABLE %s", quoteName(s.publication), some(missing))
}

// leaveOut is refusals for a connector that has run. It removes new tables that cannot be captured from info.tables;
// the task reports them as findings. It returns the problems of the tables in the publication. reading means that the
// initial snapshot still runs.
func (s *settings) leaveOut(info *serverInfo, reading bool) cdc.Refusals {
	if info.pub == nil { // nothing tells what was captured
		problems, _ := s.refusals(info, info.tables)
		return problems
	}
	var captured, others []found
	for _, t := range info.tables {
		if _, ok := info.have[t.id]; ok {
			captured = append(captured, t)
		} else {
			others = append(others, t)
		}
	}
	_, refused := s.refusals(info, others)
	info.tables = slices.DeleteFunc(info.tables, func(t found) bool { return refused[t.id] })
	if (info.pub.all || info.pub.schemas) && !reading { // tables join such a publication by themselves
		return nil
	}
	problems, _ := s.refusals(info, captured)
	return problems
}

// publishing is the statement that makes the publication what the config asks for, and the tables that join by it. No statement: it is that already.
func (s *settings) publishing(info *serverInfo) (sql string, joined []tableID, err error) {
	pub := info.pub
	if s.autocreate == "disabled" || pub != nil && (pub.all || s.autocreate == "all_tables") {
		return "", nil, nil
	}
	var with []string
	if s.viaRoot {
		with = append(with, "publish_via_partition_root = true")
	}
	if s.needsGenerated(info) {
		with = append(with, "publish_generated_columns = stored")
	}
	options := ""
	if len(with) > 0 {
		options = " WITH (" + strings.Join(with, ", ") + ")"
	}
	if s.autocreate == "all_tables" {
		return "CREATE PUBLICATION " + quoteName(s.publication) + " FOR ALL TABLES" + options, nil, nil
	}
	if s.polls() {
		sql, joined = s.publishEach(info, options)
		return sql, slices.DeleteFunc(joined, s.isOnlyContext), nil
	}
	var want []string
	var add []string
	for _, t := range s.wanted(info) {
		want = append(want, "ONLY "+t.id.quoted())
		if t.partitioned {
			want[len(want)-1] = t.id.quoted()
		}
		if _, ok := info.have[t.id]; !ok {
			joined, add = append(joined, t.id), append(add, want[len(want)-1])
		}
	}
	drops := !s.shared && len(info.have) > len(want)-len(joined)
	switch {
	case pub == nil && len(want) == 0: // the tables may come later
		return "CREATE PUBLICATION " + quoteName(s.publication) + options, nil, nil
	case pub == nil:
		return "CREATE PUBLICATION " + quoteName(s.publication) + " FOR TABLE " + strings.Join(want, ", ") + options, nil, nil
	case len(want) == 0, len(joined) == 0 && !drops: // an empty list can't be set
		return "", nil, nil
	case !pub.owned: // what it has too much is nobody's harm, and refusals has told of what it lacks
		return "", nil, nil
	case !drops: // those that are there keep their columns and conditions
		return "ALTER PUBLICATION " + quoteName(s.publication) + " ADD TABLE " + strings.Join(add, ", "), joined, nil
	case pub.lists:
		return "", nil, configdef.Errorf("publication %s has column lists, and it contains tables that Millrace does "+
			"not capture. With %s=filtered, Millrace would remove the lists and publish hidden columns. Run ALTER "+
			"PUBLICATION %s DROP TABLE for the extra tables, or set the mode to disabled", s.publication,
			configdef.Ref(keyAutocreate), quoteName(s.publication))
	}
	for _, t := range info.have {
		if t.filter != "" { // somebody's own work
			return "", nil, configdef.Errorf("publication %s has row filters, which %s=filtered would remove; set the "+
				"mode to disabled", s.publication, configdef.Ref(keyAutocreate))
		}
	}
	return "ALTER PUBLICATION " + quoteName(s.publication) + " SET TABLE " + strings.Join(want, ", "), joined, nil
}

// publish runs what publishing has said.
func (s *settings) publish(ctx context.Context, c *conn, sql string) error {
	if sql == "" {
		return nil
	}
	err := c.exec(ctx, sql)
	switch stateOf(err) {
	case stateNoTable, stateNoSchema, stateDuplicate, stateNotThere: // changed since the catalog was read
		return connectors.Retriable(err)
	}
	return err
}

// openWriters finds the transactions that slots and tables that join wait for.
const openWriters = "SELECT pid::text FROM pg_stat_activity WHERE backend_xid IS NOT NULL UNION ALL SELECT gid FROM pg_prepared_xacts"

// awaits returns the function that a starting task calls again and again while it waits for other
// transactions, which may take hours. It tells the worker that nothing hangs, and users the reason.
func awaits(tc connectors.TaskContext) func() {
	since := time.Now()
	return func() {
		if tc.Moved != nil {
			tc.Moved()
		}
		if time.Since(since) > waitShownAfter {
			tc.SetFindings(checkWaiting, waitFinding("", "The start of the source"))
		}
	}
}

// waitShownAfter keeps ordinary transactions out of the status.
const waitShownAfter = 5 * time.Second

// waitFinding says that something waits for the open write transactions. table may be empty.
func waitFinding(table, subject string) connectors.Finding {
	return connectors.Finding{
		Code: connectors.CodeSnapshotWaits, Table: table,
		Message: subject + " waits until older write transactions have ended",
		Fix:     "end the transactions that this query lists: " + openWriters,
	}
}

// settled waits until all transactions that run now have ended: what they change may have been decided to be unpublished. It calls moved meanwhile.
func settled(ctx context.Context, c *conn, moved func()) error {
	row, err := c.one(ctx, "SELECT txid_snapshot_xmax(txid_current_snapshot())")
	if err != nil {
		return err
	}
	limit := row[0]
	for {
		row, err := c.one(ctx, "SELECT txid_snapshot_xmin(txid_current_snapshot()) >= "+limit)
		if err != nil || row[0] == "t" {
			return err
		}
		moved()
		select {
		case <-time.After(50 * time.Millisecond):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
