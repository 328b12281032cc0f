package definition

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/transform"
	"github.com/millrace/millrace/internal/api"
	"github.com/millrace/millrace/internal/api/fault"
	"github.com/millrace/millrace/internal/config"
	"github.com/millrace/millrace/internal/verify/contract"
)

// fieldError is a problem in one field of a spec.
type fieldError struct{ path, message string }

func (e *fieldError) Error() string { return cmp.Or(e.path, "the pipeline") + ": " + e.message }

func invalid(path, format string, args ...any) error {
	return &fieldError{path, fmt.Sprintf(format, args...)}
}

// Item returns the path of a list's entry, for errors.
func Item(path string, i int) string { return fmt.Sprintf("%s[%d]", path, i) }

// Limits of a spec.
const (
	partsMax        = 64
	StepsMax        = 16
	routesMax       = 1000
	patternsMax     = 5000
	patternBytesMax = 512
)

const ShapeMirror = "mirror"

// Settings are the config keys of a connector.
type Settings = map[string]string

// Definition is a valid spec with its defaults and parsed URLs.
type Definition struct {
	Spec    api.PipelineSpec
	Sources []Source
	Targets []Target
}

// Source is a source of a valid spec. Its Config includes the keys from its URL's parameters.
type Source struct {
	api.PipelineSource
	*Location
}

// Target is a target of a valid spec. Its Config includes the keys from its URL's parameters.
type Target struct {
	api.PipelineTarget
	*Location
}

// homeSchema returns the schema whose tables keep their plain names. It is empty if the source is a whole server.
func (s Source) homeSchema() string {
	if s.Endpoint.Source.Records {
		return connectors.RecordsSchema
	}
	return cmp.Or(s.Endpoint.Source.HomeSchema, s.Path)
}

// Validate checks a spec without contacting any server. Its error names the field.
func Validate(spec api.PipelineSpec) error {
	_, err := Define(spec)
	return err
}

// Define validates a spec, and adds its defaults. Its error names the field.
func Define(spec api.PipelineSpec) (*Definition, error) {
	spec = WithEnumKeys(spec)
	d := &Definition{Spec: spec}
	if err := cmp.Or(
		CheckName("pipeline", spec.Name), checkCount("sources", len(spec.Sources), 1, partsMax),
		checkCount("targets", len(spec.Targets), 1, partsMax), checkCount("steps", len(spec.Steps), 0, StepsMax),
		checkCount("routes", len(spec.Routes), 0, routesMax), checkSelection("tables", spec.Tables),
		checkPatterns("exclude", spec.Exclude), each("paused", spec.Paused, checkPaused),
		checkText("shard_column", spec.ShardColumn), checkVerify(spec.Verify), checkApproved(spec),
		checkConfirmCalls(spec.ConfirmCalls), checkMaxBacklog(spec.MaxBacklog),
		checkRetention(spec.Retention), checkCount("protect", len(spec.Protect), 0, routesMax),
		each("protect", spec.Protect, checkProtected), CheckChoice("enums", spec.Enums, EnumNames, EnumNumbers),
	); err != nil {
		return nil, err
	}
	if err := cmp.Or(
		each("sources", spec.Sources, d.AddSource), each("targets", spec.Targets, d.AddTarget),
		each("routes", spec.Routes, d.checkRoute), each("steps", spec.Steps, checkStep), checkReports(spec),
	); err != nil {
		return nil, err
	}
	if err := each("targets", d.Targets, d.checkPer); err != nil {
		return nil, err
	}
	return d, nil
}

// each returns the first error of a list's entries.
func each[T any](path string, list []T, check func(path string, entry T) error) error {
	for i, entry := range list {
		if err := check(Item(path, i), entry); err != nil {
			return err
		}
	}
	return nil
}

var nameForm = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,62}$`)

// CheckName checks the name of a pipeline, source or target.
func CheckName(path, name string) error {
	if name == "" {
		return invalid(path, "the name is missing")
	}
	if !nameForm.MatchString(name) {
		return invalid(path, "a name needs 1 to 63 ASCII letters, digits, - and _, and begins with a letter or digit")
	}
	return nil
}

func checkCount(path string, n, least, most int) error {
	if n < least || n > most {
		return invalid(path, "the list needs %d to %d entries, but has %d", least, most, n)
	}
	return nil
}

// CheckChoice checks that a value is empty or one of the choices.
func CheckChoice(path, value string, choices ...string) error {
	if value != "" && !slices.Contains(choices, value) {
		return invalid(path, "%q is unknown; %s", value, suggest(value, choices))
	}
	return nil
}

// checkText checks a name or pattern of tables or columns.
func checkText(path, text string) error {
	switch {
	case len(text) > patternBytesMax:
		return invalid(path, "the value is longer than %d bytes", patternBytesMax)
	case !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl):
		return invalid(path, "the value contains a control character or invalid UTF-8")
	case reference.MatchString(text):
		return invalid(path, "a name cannot refer to a secret")
	}
	return nil
}

// CheckPattern checks a pattern of tables.
func CheckPattern(path, pattern string) error {
	if schema, table, qualified := strings.Cut(pattern, "."); schema == "" || qualified && table == "" {
		return invalid(path, "write table or schema.table, where * matches any text; it is not a regular expression")
	}
	return checkText(path, pattern)
}

func checkPatterns(path string, patterns []string) error {
	return cmp.Or(checkCount(path, len(patterns), 0, patternsMax), each(path, patterns, CheckPattern))
}

func checkSelection(path string, patterns []string) error {
	if patterns != nil && len(patterns) == 0 {
		return invalid(path, "the list is empty; to select all tables, remove it")
	}
	return checkPatterns(path, patterns)
}

func checkPaused(path, table string) error {
	if !strings.Contains(table, ".") {
		return invalid(path, "write the full name of one table, as schema.table")
	}
	return checkText(path, table)
}

func checkVerify(v *api.VerifySettings) error {
	if v == nil {
		return nil
	}
	if every, err := time.ParseDuration(v.Every); v.Every != "" && v.Every != "off" && (err != nil || every <= 0) {
		return invalid("verify.every", "write a duration such as 10m or 24h, or off")
	}
	if age, err := time.ParseDuration(v.SavedRows); v.SavedRows != "" && v.SavedRows != "off" && (err != nil || age <= 0) {
		return invalid("verify.saved_rows", "write a duration such as 72h, or off")
	}
	if v.RowsPerSecond < 0 {
		return invalid("verify.rows_per_second", "the limit cannot be negative")
	}
	return checkPatterns("verify.except", v.Except)
}

// SourceNames returns the names of the sources, in the order of the spec.
func (d *Definition) SourceNames() (names []string) {
	for _, s := range d.Sources {
		names = append(names, s.Name)
	}
	return names
}

// TargetNames returns the names of the targets, in the order of the spec.
func (d *Definition) TargetNames() (names []string) {
	for _, t := range d.Targets {
		names = append(names, t.Name)
	}
	return names
}

func (d *Definition) checkPartName(path, name string) error {
	if slices.Contains(slices.Concat(d.SourceNames(), d.TargetNames()), name) {
		// A default by position would give a part another's connector when the list changes.
		if name == api.RoleSource || name == api.RoleTarget {
			return invalid(path+".name", "several %[1]ss each need their own name; add one, as in name: %[1]s2", name)
		}
		return invalid(path+".name", "the name %s is taken; give each source and target its own name", name)
	}
	return CheckName(path+".name", name)
}

// parsePart checks the name and the URL of a source or target.
func (d *Definition) parsePart(path, name, url string, kind connectors.Kind) (*Location, error) {
	a, err := ParseAddress(url, kind)
	if err != nil {
		return nil, invalid(path+".url", "%v", err)
	}
	return a, d.checkPartName(path, name)
}

// overrides returns the user's keys for a source or target, from its URL and its config.
func overrides(path string, a *Location, given Settings) (Settings, error) {
	keys, err := a.applyParams(given)
	if err != nil {
		return nil, invalid(path+".url", "%v", err)
	}
	checked := maps.Clone(keys)
	if a.Endpoint.Source != nil {
		delete(checked, config.TasksMax) // further tasks only share the first load
	}
	return keys, cmp.Or(checkText(path+".url", a.Path), checkManaged(path, checked, a.Endpoint.Managed))
}

// AddSource validates a source, and appends it.
func (d *Definition) AddSource(path string, s api.PipelineSource) error {
	s.Name = cmp.Or(s.Name, api.RoleSource)
	a, err := d.parsePart(path, s.Name, s.URL, connectors.KindSource)
	if err != nil {
		return err
	}
	if s.Config, err = overrides(path, a, s.Config); err != nil {
		return err
	}
	if key := a.Endpoint.UserKey; key != "" && cmp.Or(a.User, s.Config[key]) == "" {
		return invalid(path+".url", "the URL needs a user, as in %s://user:password@host/shop", a.Scheme.Name)
	}
	d.Sources = append(d.Sources, Source{s, a})
	return cmp.Or(checkRecordFields(path, Source{s, a}), Source{s, a}.checkContext(path))
}

// SchemaParams are the parameters of a target's URL that set its schema.
var SchemaParams = []string{"schema", "namespace"}

// AddTarget validates a target, and appends it.
func (d *Definition) AddTarget(path string, given api.PipelineTarget) (err error) {
	t := Target{PipelineTarget: given}
	t.Name, t.Shape = cmp.Or(t.Name, api.RoleTarget), cmp.Or(t.Shape, ShapeMirror)
	if err := d.parseTarget(path, &t); err != nil {
		return err
	}
	for _, name := range SchemaParams {
		if !t.Endpoint.Target.Events {
			t.Schema = cmp.Or(t.Schema, t.Params[name])
			delete(t.Params, name)
		}
	}
	if t.Config, err = overrides(path, t.Location, t.Config); err != nil {
		return err
	}
	if err := cmp.Or(
		CheckChoice(path+".shape", t.Shape, ShapeMirror, "soft-delete", "history"), t.checkEvents(path),
		d.checkFormat(path+".format", t),
		checkSelection(path+".tables", t.Tables), checkCount(path+".steps", len(t.Steps), 0, StepsMax),
		each(path+".steps", t.Steps, checkStep), checkTypes(path+".types", t.Types),
		checkLayouts(path+".layout", t.Layout), t.checkTakeOver(path), t.checkOrder(path),
		CheckChoice(path+".for", t.For, connectors.PurposeApplication, connectors.PurposeAnalytics),
	); err != nil {
		return err
	}
	switch can := t.Endpoint.Target; {
	case t.Schema != "" && !can.Schemas:
		return invalid(path+".schema", "a target of the kind %s has no schemas", t.Scheme.Name)
	case strings.ContainsAny(t.Schema, `$"`) || !can.NestedSchemas && strings.Contains(t.Schema, "."):
		return invalid(path+".schema", "the name cannot contain a dot, a quote or $")
	case can.Log && (t.Shape != ShapeMirror || t.OnDrop == "drop"):
		return invalid(path, "the target is a log of all changes, so shape and on_drop do not apply")
	case t.Shape != ShapeMirror && !slices.Contains(can.Shapes, t.Shape):
		return invalid(path+".shape", "a target of the kind %s cannot have the shape %s", t.Scheme.Name, t.Shape)
	case t.For != "" && !slices.Contains(can.Purposes, t.For):
		return invalid(path+".for", "a target of the kind %s has no other types for %s; leave the setting out",
			t.Scheme.Name, t.For)
	case len(t.Types) > 0 && !can.Types:
		return invalid(path+".types", "a target of the kind %s has no types to choose", t.Scheme.Name)
	case len(t.Layout) > 0 && !can.Layouts:
		return invalid(path+".layout", "a target of the kind %s cannot sort or partition its tables", t.Scheme.Name)
	}
	d.Targets = append(d.Targets, t)
	return cmp.Or(
		checkText(path+".schema", t.Schema), CheckChoice(path+".on_drop", t.OnDrop, "keep", "drop"), d.checkNoLoop(path, t),
		CheckChoice(path+".on_existing", t.OnExisting, "refuse", OnExistingReplace, OnExistingAdopt),
		CheckChoice(path+".on_misfit", t.OnMisfit, "wait", OnMisfitReplace),
	)
}

// OnMisfitReplace is the value of on_misfit that lets a target replace the values that it cannot hold.
const OnMisfitReplace = "replace"

// ReplacesValues reports whether the user has chosen OnMisfitReplace.
func (t Target) ReplacesValues() bool { return t.OnMisfit == OnMisfitReplace }

// Overlaps reports whether a source would read the target's database, if both are on one server.
func Overlaps(s Source, t Target) bool {
	return s.Endpoint.System != "" && s.Endpoint.System == t.Endpoint.System && (s.Path == t.Path || s.Path == "")
}

// checkNoLoop refuses a target whose tables a source cannot exclude.
func (d *Definition) checkNoLoop(path string, t Target) error {
	for _, s := range d.Sources {
		if !Overlaps(s, t) || !s.SharesServer(t.Location) {
			continue
		}
		const loop = "the target is the database of the source %q, so the copies would overwrite their originals: %s"
		switch schemas := t.Endpoint.Target.Schemas; {
		case !schemas && s.Path != "":
			return invalid(path+".url", loop, s.Name, "choose another database")
		case schemas && (t.Schema == "" || t.Schema == s.homeSchema()):
			return invalid(path+".url", loop, s.Name, "choose another database, or a new schema with ?schema=copy")
		}
	}
	return nil
}

// ManagedKeys are the framework's keys that cannot be overridden, each with the field to use
// instead, if there is one.
var ManagedKeys = Settings{
	config.Name: "", config.ConnectorClass: "", config.TasksMax: "", config.Topics: "", config.TopicsRegex: "",
	config.GroupOverride: "", connectors.StreamTopicKey: "", connectors.TableEventsKey: "",
	connectors.PausedTablesKey: "paused", connectors.ReloadRequestsKey: "", config.StreamTables: "tables",
	config.StreamLate: "", config.StreamEvents: "", config.ParkSecret: "", config.ParkSteps: "on_error",
	transform.OrderBy: "order_by", transform.OnSlow: "on_slow", config.ParkRows: "on_error",
	transform.Transactions: "per", config.StreamWholeTables: "", config.StreamStep: "",
}

// checkManaged refuses the keys that the pipeline sets. own has those of the connector, like
// ManagedKeys.
func checkManaged(path string, given, own Settings) error {
	for _, key := range slices.Sorted(maps.Keys(given)) {
		for _, keys := range []Settings{ManagedKeys, own} {
			if field, managed := keys[key]; field != "" {
				return invalid(path+".config."+key, "the pipeline sets this key; use %s instead", field)
			} else if managed {
				return invalid(path+".config."+key, "the pipeline sets this key")
			}
		}
	}
	return nil
}

var placeholder = regexp.MustCompile(`\$(\{[^}]*\}?|\d)`)

func (d *Definition) checkRoute(path string, r api.PipelineRoute) error {
	if err := CheckPattern(path+".from", r.From); err != nil {
		return err
	}
	if slices.Contains(strings.Split(strings.TrimSpace(r.To), "."), "") || strings.ContainsAny(r.To, `*"`) {
		return invalid(path+".to", "write the target's name, such as orders, archive.${table} or old_$1")
	}
	known := []string{"${table}", "${schema}", "${source}"}
	for i := range min(regexp.MustCompile(expression(r.From)).NumSubexp(), 9) {
		known = append(known, fmt.Sprint("$", i+1))
	}
	for _, used := range placeholder.FindAllString(r.To, -1) {
		if err := CheckChoice(path+".to", used, known...); err != nil {
			return err
		}
	}
	if slices.Contains(d.TargetNames(), r.Target) && d.Target(r.Target).Endpoint.Target.Events {
		return invalid(path+".target", "the target keeps no tables; its URL names its topics")
	}
	return cmp.Or(
		checkText(path+".to", r.To), CheckChoice(path+".source", r.Source, d.SourceNames()...),
		CheckChoice(path+".target", r.Target, d.TargetNames()...),
	)
}

func checkStep(path string, s api.PipelineStep) error {
	kinds := Count(s.Mapping != "", s.Function != "", s.Join != nil, s.Sum != nil)
	switch {
	case kinds > 1 || kinds == 0 && len(s.Config) == 0:
		return invalid(path, "a step needs one of mapping, function, join and sum")
	case s.OnError != "" && KeepsState(StepConfig("", s)):
		return invalid(path+".on_error", "a step with state cannot set rows aside; filter them in an earlier step")
	case s.Tables != nil && (s.Join != nil || s.Sum != nil):
		return invalid(path+".tables", "a join or sum names its own tables")
	case s.Sum != nil && (s.Sum.Table == "" || len(s.Sum.By) == 0):
		return invalid(path+".sum", "a sum needs table and by")
	}
	if s.Mapping != "" {
		if _, err := InspectMapping(s.Mapping); err != nil {
			return invalid(path+".mapping", "%v", err)
		}
	}
	return cmp.Or(
		checkSelection(path+".tables", s.Tables), checkOnError(path, s.OnError), checkJoin(path+".join", s.Join),
		checkManaged(path, s.Config, Settings{KeyOutputTopic: ""}), checkCalls(path, s),
	)
}

// Count returns the number of true conditions.
func Count(conditions ...bool) int {
	return len(slices.DeleteFunc(conditions, func(holds bool) bool { return !holds }))
}

var (
	partNameForm = regexp.MustCompile(`^[^.\s]+$`)
	pairsForm    = regexp.MustCompile(`^[^=,]+=[^=,]+(,[^=,]+=[^=,]+)*$`)
)

func checkJoin(path string, j *api.PipelineJoin) error {
	if j == nil {
		return nil
	}
	if j.Table == "" || len(j.With) == 0 {
		return invalid(path, "a join needs table and with")
	}
	for _, name := range slices.Sorted(maps.Keys(j.With)) {
		path, part := path+".with."+name, j.With[name]
		switch {
		case !partNameForm.MatchString(name) || part.Table == "":
			return invalid(path, "a part needs a name without dots and spaces, and a table")
		case !pairsForm.MatchString(part.On):
			return invalid(path+".on", "write the equal columns of %s and %s, as in customer_id=id", j.Table, part.Table)
		case cmp.Or(part.As, "columns") == "columns" && len(part.Columns) == 0:
			return invalid(path, "name the columns to add, or write as: object or as: list")
		}
		if err := cmp.Or(CheckChoice(path+".as", part.As, "columns", "object", "list"),
			CheckChoice(path+".missing", part.Missing, "null", "drop")); err != nil {
			return err
		}
	}
	return nil
}

// The values of on_existing that accept rows which Millrace has not written.
const OnExistingReplace, OnExistingAdopt = "replace", "adopt"

// Overwrites reports whether the target may change rows that Millrace has not written.
func (t Target) Overwrites() bool {
	return t.OnExisting == OnExistingReplace || t.OnExisting == OnExistingAdopt
}

// IsForApplication reports whether an application will run on the copies.
func (t Target) IsForApplication() bool { return t.For == connectors.PurposeApplication }

// RefuseSpec returns the response to an invalid spec. It names the field, so that a form can mark
// it.
func RefuseSpec(err error) error {
	out := &fault.Error{Kind: fault.Invalid, Text: err.Error()}
	if field, ok := errors.AsType[*fieldError](err); ok {
		out.Field = field.path
	}
	return out
}

// OtherSchemes returns the schemes and aliases of an endpoint, except one.
func OtherSchemes(e *connectors.Endpoint, except connectors.Scheme) []string {
	names := slices.Sorted(maps.Keys(e.Aliases))
	for _, scheme := range e.Schemes {
		if scheme != except {
			names = append(names, scheme.Name)
		}
	}
	return names
}

// Target returns the target with a name, which must exist.
func (d *Definition) Target(name string) Target {
	return d.Targets[slices.Index(d.TargetNames(), name)]
}

// AwaitsRepairs reports whether a source can leave a gap to the comparison.
func (s Source) AwaitsRepairs() bool { return s.HasKey(contract.GapModeKey) }
