package cdc

import (
	"context"
	"crypto/md5"  //nolint:gosec // what the user's config names
	"crypto/sha1" //nolint:gosec // as above
	"crypto/sha256"
	"crypto/sha512"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"hash"
	"log/slog"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unicode/utf16"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/record"
)

// The names of the keys that ShapeKeys declares and others read.
const (
	KeyKeyColumns   = "message.key.columns"
	KeyKeyUpdates   = "key.update.mode"
	KeyTxnMetadata  = "provide.transaction.metadata"
	KeyTxnTopic     = "topic.transaction"
	KeyBeatPrefix   = "topic.heartbeat.prefix"
	KeyBeatQuery    = "heartbeat.action.query"
	KeyHeaders      = "extended.headers.enabled"
	KeyUnchanged    = "skip.messages.without.change"
	KeyTopicRegex   = "topic.regex"
	KeyTopicReplace = "topic.replacement"
	KeyDelimiter    = "topic.delimiter"
)

// The groups of keys that all sources of changes have.
const (
	GroupConnection = "Connection"
	GroupFilters    = "Tables"
	GroupSnapshot   = "Initial snapshot"
	GroupEvents     = "Events"
	GroupTopics     = "Topics"
	GroupColumns    = "Values"
	GroupIgnored    = "Accepted without effect"
)

var (
	truncateKey = regexp.MustCompile(`^column\.truncate\.to\.([0-9]+)\.chars$`)
	maskKey     = regexp.MustCompile(`^column\.mask\.with\.([0-9]+)\.chars$`)
	hashKey     = regexp.MustCompile(`^column\.mask\.hash\.(v2\.)?([^.]+)\.with\.salt\.(.+)$`)
)

var hashes = map[string]func() hash.Hash{
	"MD5": md5.New, "SHA-1": sha1.New, "SHA-224": sha256.New224, "SHA-256": sha256.New, "SHA-384": sha512.New384, "SHA-512": sha512.New,
}

// ShapeKeys declares what changes the form of the events. table is how a table is named: db.table.
func ShapeKeys(table string) []configdef.Key {
	family := func(name string, re *regexp.Regexp, doc string) configdef.Key {
		return configdef.Key{
			Name: name, Type: configdef.List, Pattern: re.MatchString, Group: GroupColumns, Importance: configdef.Low,
			Doc: doc + " The value lists regular expressions on " + table + ".column. Only text columns change, including ENUM and SET; leave out other columns with column.exclude.list. Key columns cannot be changed.",
		}
	}
	return []configdef.Key{
		family("column.truncate.to.${n}.chars", truncateKey, "Cuts text columns to n characters."),
		family("column.mask.with.${n}.chars", maskKey, "Replaces text by n asterisks; with 0 by an empty text."),
		family("column.mask.hash.${algorithm}.with.salt.${salt}", hashKey, "Replaces text by the hexadecimal hash of salt and text, cut to the column's length. The algorithm is MD5, SHA-1, SHA-224, SHA-256, SHA-384 or SHA-512. hash.v2 hashes the plain text; hash hashes it as a serialised Java string."),
		{
			Name: KeyKeyColumns, Type: configdef.String, Default: "", Group: GroupEvents, Example: "shop.orders:customer_id;shop.(.*):id",
			Doc:   "Columns of the records' keys, as table:column,column with a regular expression for " + table + "; separate several by semicolons. Not set: the primary key, else the first unique index without nullable columns.",
			Check: func(v string) error { _, err := parseKeyRules(v); return err },
		},
		{Name: KeyKeyUpdates, Type: configdef.String, Default: "split", OneOf: []string{"split", "update"}, Group: GroupEvents, Doc: "How an update of key columns is written. split: a delete with the old key and a create with the new one, so that both keys' partitions get a record. update: one update with the new key."},
		{Name: KeyTxnMetadata, Type: configdef.Boolean, Default: "false", Group: GroupEvents, Doc: "Whether debezium-json events carry their position in their transaction. The connector then also writes a record for the begin and the end of each transaction to the transaction topic."},
		{Name: KeyUnchanged, Type: configdef.Boolean, Default: "false", Group: GroupEvents, Doc: "Whether to leave out updates that change no captured column."},
		{Name: KeyHeaders, Type: configdef.Boolean, Default: "false", Group: GroupEvents, Importance: configdef.Low, Doc: "Whether records have Debezium's headers with the names of connector and task."},
		{Name: KeyBeatQuery, Type: configdef.String, Default: "", Group: GroupEvents, Importance: configdef.Low, Doc: "SQL statement to run on the server at each heartbeat, for example an update of a table, so that a server without other changes writes to its log."},
		{Name: KeyBeatPrefix, Type: configdef.String, Default: "__debezium-heartbeat", Group: GroupTopics, Importance: configdef.Low, Doc: "First part of the heartbeat topic's name. topic.prefix follows it."},
		{Name: KeyTxnTopic, Type: configdef.String, Default: "transaction", Group: GroupTopics, Importance: configdef.Low, Doc: "Last part of the transaction topic's name. topic.prefix precedes it."},
		{
			Name: KeyDelimiter, Type: configdef.String, Default: ".", Group: GroupTopics, Importance: configdef.Low,
			Doc: "Separator between the parts of topic names.",
		},
		{
			Name: KeyTopicRegex, Type: configdef.String, Default: "", Group: GroupTopics, Doc: "Regular expression for names of data topics. If it matches a whole name, topic.replacement gives the new name. Several tables may share a topic.",
			Check: func(v string) error { _, err := regexp.Compile("^(?:" + v + ")$"); return err },
		},
		{Name: KeyTopicReplace, Type: configdef.String, Default: "", Group: GroupTopics, DependsOn: []string{KeyTopicRegex}, Doc: "New name for topics that topic.regex matches; $1 stands for the first group.", Example: "$1.all_shards"},
	}
}

// CheckShape looks at what the keys of ShapeKeys mean for each other.
func CheckShape(v configdef.Values) []configdef.Problem {
	var out []configdef.Problem
	if v.OK(KeyTopicRegex) && (v.String(KeyTopicRegex) == "") != (v.String(KeyTopicReplace) == "") {
		out = append(out, configdef.Problem{
			Key: KeyTopicReplace, Value: v.String(KeyTopicReplace),
			Message: "topic.regex and topic.replacement must be set together.",
		})
	}
	for k, list := range v.Given() {
		m := hashKey.FindStringSubmatch(k)
		if m != nil && hashes[strings.ToUpper(m[2])] == nil {
			out = append(out, configdef.Problem{Key: k, Value: list, Message: fmt.Sprintf("%s has the unknown algorithm %s; use MD5, SHA-1, SHA-224, SHA-256, SHA-384 or SHA-512.", k, m[2])})
		}
		if m != nil || truncateKey.MatchString(k) || maskKey.MatchString(k) {
			if err := CheckRegexes(list); err != nil {
				out = append(out, configdef.Invalid(k, list, err.Error()))
			}
		}
	}
	return out
}

// Shaping is what the config says on the form of events. Immutable.
type Shaping struct {
	keys          []keyRule
	UpdateKeys    bool // an update of the key is one event
	columns       []ColumnRule
	topicRegex    *regexp.Regexp
	topicReplace  string
	Delimiter     string
	Headers       bool
	SkipUnchanged bool
	// Stream means that the worker writes to a stream topic. The tables' topics are then only names, and stay distinct.
	Stream bool
	// HasContracts means that the worker checks the tables for later steps.
	HasContracts bool
	// UniqueAsKey means that a unique key takes the place of a missing primary key.
	UniqueAsKey bool
	// Topics are those that are there already.
	Topics Topics
	// AsItIs, if set, is told of columns that one of the rules matches and does not change, for they hold no text.
	AsItIs func(column, key string)
	// Damaged, if set, is told of columns with a text that is not valid in its character set.
	Damaged func(column string, text []byte)
	damage  *damage
}

// Prepare sets the existing topics and the log for warnings, which only a task has.
func (s *Shaping) Prepare(ctx context.Context, t *Task, tc connectors.SourceContext,
	partition map[string]any,
) (err error) {
	s.WarnTo(tc.Logger)
	s.Topics, err = t.ExistingTopics(ctx, tc, partition)
	return err
}

// WarnTo sets the log for warnings about columns. Each column is warned of once.
func (s *Shaping) WarnTo(log *slog.Logger) {
	var unchanged sync.Map
	damaged := &damage{}
	s.damage = damaged
	s.AsItIs = func(column, key string) {
		if _, had := unchanged.LoadOrStore(column, true); !had {
			log.Warn("the connector writes this column unchanged, because it can mask only text columns; "+
				"to hide the column, use column.exclude.list", "column", column, "key", key)
		}
	}
	s.Damaged = func(column string, text []byte) {
		if damaged.add(column) {
			log.Warn("a text has bytes that are invalid in its character set; "+
				"the connector replaces them by the character U+FFFD",
				"column", column, "begins", hex.EncodeToString(text[:min(len(text), 32)]))
		}
	}
}

// keyRule gives the tables that it matches their key columns.
type keyRule struct {
	table   *regexp.Regexp
	columns []string
}

func parseKeyRules(text string) ([]keyRule, error) {
	var out []keyRule
	for item := range strings.SplitSeq(text, ";") {
		if item = strings.TrimSpace(item); item == "" {
			continue
		}
		at := strings.LastIndexByte(item, ':')
		if at <= 0 || at == len(item)-1 {
			return nil, fmt.Errorf("%q does not have the form table:column,column", item)
		}
		re, err := CompileList([]string{item[:at]})
		if err != nil {
			return nil, err
		}
		r := keyRule{table: re[0]}
		for c := range strings.SplitSeq(item[at+1:], ",") {
			r.columns = append(r.columns, strings.TrimSpace(c))
		}
		out = append(out, r)
	}
	return out, nil
}

// ParseShape reads the keys of ShapeKeys.
func ParseShape(v configdef.Values) Shaping {
	s := Shaping{
		UpdateKeys: v.String(KeyKeyUpdates) == "update", topicReplace: v.String(KeyTopicReplace), Delimiter: v.String(KeyDelimiter),
		Headers: v.Bool(KeyHeaders), SkipUnchanged: v.Bool(KeyUnchanged), Stream: HasStreamTopic(v),
		HasContracts: v.Given()[keyStreamContracts] != "",
	}
	s.keys, _ = parseKeyRules(v.String(KeyKeyColumns)) // checked by the spec, as all here
	if re := v.String(KeyTopicRegex); re != "" {
		s.topicRegex = regexp.MustCompile("^(?:" + re + ")$")
	}
	for k, list := range v.Given() {
		r := ColumnRule{Key: k}
		if m := truncateKey.FindStringSubmatch(k); m != nil {
			r.truncate, _ = strconv.Atoi(m[1])
			r.kind = ruleTruncate
		} else if m := maskKey.FindStringSubmatch(k); m != nil {
			n, _ := strconv.Atoi(m[1])
			r.kind, r.mask = ruleMask, []byte(strings.Repeat("*", n))
		} else if m := hashKey.FindStringSubmatch(k); m != nil {
			r.kind, r.hash, r.salt, r.bare = ruleHash, hashes[strings.ToUpper(m[2])], m[3], m[1] != ""
		} else {
			continue
		}
		r.match, _ = CompileList(strings.Split(list, ","))
		s.columns = append(s.columns, r)
	}
	slices.SortFunc(s.columns, func(a, b ColumnRule) int { return strings.Compare(a.Key, b.Key) })
	return s
}

// Topic is the name of a table's topic.
func (s *Shaping) Topic(prefix, db, table string) string {
	name := prefix + s.Delimiter + db + s.Delimiter + table
	if s.Stream {
		return s.route(name, func(name string) string { return name })
	}
	return s.Topics.choose(s.route(name, TopicName), s.route(name, bytewiseName))
}

// OldTopic is the name that earlier releases gave the topic of a table.
func (s *Shaping) OldTopic(prefix, db, table string) string {
	return s.route(prefix+s.Delimiter+db+s.Delimiter+table, bytewiseName)
}

// route applies topic.regex to a name that clean has made fit for a topic.
func (s *Shaping) route(name string, clean func(string) string) string {
	name = clean(name)
	if s.topicRegex != nil && s.topicRegex.MatchString(name) {
		name = clean(s.topicRegex.ReplaceAllString(name, s.topicReplace))
	}
	return name
}

// MessageKey returns the indexes of the columns that make the records' keys, where that is not the primary key. unique is the first
// unique index without nullable columns.
func (s *Shaping) MessageKey(t *record.Table, unique []string) ([]int, error) {
	names := unique
	if t.HasKey() {
		names = nil
	}
	id := t.Database + "." + t.Name
	for _, r := range s.keys {
		if r.table.MatchString(id) {
			names = r.columns
			break
		}
	}
	var out []int
	for _, n := range names {
		at := slices.IndexFunc(t.Columns, func(c record.Column) bool { return c.Name == n })
		if at < 0 { // MySQL's names have no case; PostgreSQL tells ID from id
			at = slices.IndexFunc(t.Columns, func(c record.Column) bool { return strings.EqualFold(c.Name, n) })
		}
		if at < 0 && slices.Equal(names, unique) {
			return nil, nil // a column of the index is not captured
		}
		if at < 0 {
			return nil, configdef.Errorf("%s: table %s has no captured column %s", configdef.Ref(KeyKeyColumns), id, n)
		}
		out = append(out, at)
	}
	return out, nil
}

// PromoteKey makes a unique key the primary key of a table without one, so that snapshots read it in chunks.
func (s *Shaping) PromoteKey(t *record.Table, unique []string) {
	named := func(at int, name string) bool { return strings.EqualFold(t.Columns[at].Name, name) }
	if s.UniqueAsKey && !t.HasKey() && slices.EqualFunc(t.MessageKey, unique, named) {
		t.Key, t.MessageKey = t.MessageKey, nil
	}
}

// Changes reports whether the config masks, hashes or cuts a column of the table schema.name.
func (s *Shaping) Changes(table, column string) bool {
	return slices.ContainsFunc(s.columns, func(r ColumnRule) bool { return Matches(r.match, table+"."+column) })
}

// Rule finds what changes a column's values; nil: nothing. As with Debezium, only text is changed, and the names of ENUMs and SETs.
func (s *Shaping) Rule(id string, c *record.Column) *ColumnRule {
	for i := range s.columns {
		if Matches(s.columns[i].match, id+"."+c.Name) {
			r := s.columns[i]
			switch c.Family {
			case record.FamilyChar, record.FamilyVarchar, record.FamilyText, record.FamilyEnum, record.FamilySet, record.FamilyLabel, record.FamilyXML, record.FamilyUnknown:
			default:
				if s.AsItIs != nil {
					s.AsItIs(id+"."+c.Name, r.Key)
				}
				return nil
			}
			r.length = c.Length
			return &r
		}
	}
	return nil
}

type ruleKind int

const (
	ruleTruncate ruleKind = iota
	ruleMask
	ruleHash
)

// ColumnRule changes the text of columns.
type ColumnRule struct {
	Key      string
	match    []*regexp.Regexp
	kind     ruleKind
	truncate int
	mask     []byte
	hash     func() hash.Hash
	salt     string
	bare     bool // the digest is of the bare text
	length   int
}

// Apply changes a value; text that it makes is in b.
func (r *ColumnRule) Apply(d record.Datum, b *Batch) record.Datum {
	switch {
	case r.kind == ruleMask && d.Kind != record.KindAbsent: // null too: that there is no value may be what has to be hidden
		return record.Text(r.mask)
	case d.Kind != record.KindText:
		return d
	}
	switch r.kind {
	case ruleHash:
		h := r.hash()
		_, _ = h.Write([]byte(r.salt))
		if r.bare {
			_, _ = h.Write(d.B)
		} else {
			_, _ = h.Write(serialized(d.B))
		}
		out := b.Bytes.Take(2 * h.Size())
		hex.Encode(out, h.Sum(nil))
		if r.length > 0 {
			out = out[:min(len(out), r.length)]
		}
		return record.Text(out)
	case ruleTruncate:
		n := 0
		for i := range string(d.B) {
			if n == r.truncate {
				return record.Text(d.B[:i])
			}
			n++
		}
	default:
	}
	return d
}

// serialized is what Java's ObjectOutputStream makes of a string: characters beyond 16 bits are two surrogates, of three bytes each.
func serialized(text []byte) []byte {
	var body []byte
	for _, c := range string(text) {
		switch {
		case c == 0:
			body = append(body, 0xc0, 0x80)
		case c > 0xffff:
			for _, half := range utf16.AppendRune(nil, c) {
				body = append(body, 0xe0|byte(half>>12), 0x80|byte(half>>6)&0x3f, 0x80|byte(half)&0x3f)
			}
		default:
			body = utf8.AppendRune(body, c)
		}
	}
	out := []byte{0xac, 0xed, 0, 5}
	if len(body) > 0xffff {
		out = binary.BigEndian.AppendUint64(append(out, '|'), uint64(len(body)))
	} else {
		out = binary.BigEndian.AppendUint16(append(out, 't'), uint16(len(body)))
	}
	return append(out, body...)
}
