package mongosink

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/mongoclient"
	"github.com/millrace/millrace/connectors/internal/mongodesign"
	"github.com/millrace/millrace/connectors/internal/tables"
)

const (
	ttlOption = "expireAfterSeconds"
	grantFix  = "grant the target's user the role dbAdmin on the database"
)

// fitting is one attempt to give a collection its design.
type fitting struct {
	m *mirror
	// table is the name at the source.
	table   string
	loading bool
	layout  *layout
	// made has the parts that the sink has created, and so may remove.
	wanted, made mongodesign.Design
	findings     []connectors.Finding
	// err is a failure that may pass.
	err error
}

func (f *fitting) run(ctx context.Context, name string) {
	defer f.m.keepAlive()()
	l, _, err := f.m.catalog.readLayout(ctx, name)
	if err == nil && (l == nil || l.Design == "") {
		return
	}
	if err == nil {
		f.wanted, err = mongodesign.Decode(l.Design)
	}
	if err == nil {
		f.made, err = mongodesign.Decode(l.Made)
	}
	if err != nil {
		f.noteFailure(ctx, "design", "", err)
		return
	}
	if !l.Documents { // the design names fields that the copy lacks
		f.findings = append(f.findings, tables.DocumentsAsText(f.table))
		return
	}
	f.layout = l
	f.noteFailure(ctx, "options", "", f.fitOptions(ctx))
	f.noteFailure(ctx, "indexes", "", f.fitIndexes(ctx))
	f.noteFailure(ctx, "views", "", f.fitViews(ctx))
}

// noteFailure does nothing if err is nil. alternative ends the advice.
func (f *fitting) noteFailure(ctx context.Context, part, alternative string, err error) {
	switch {
	case err == nil:
	case connectors.IsRetriable(err) || ctx.Err() != nil:
		f.err = err
	default:
		f.findings = append(f.findings, connectors.Finding{
			Code: connectors.CodeEventNotApplied, Table: f.table,
			Message: fmt.Sprintf("The copy of %s lacks the source's %s: %v", f.table, part, err),
			Fix:     "remove the cause" + alternative + "; the sink tries again by itself",
		})
	}
}

// noteDifference names a part that differs on purpose.
func (f *fitting) noteDifference(text, fix string) {
	f.findings = append(f.findings, connectors.Finding{
		Code: connectors.CodeAnswersDiffer, Table: f.table, Message: "The copy of " + f.table + " " + text, Fix: fix,
	})
}

func (f *fitting) saveMade(ctx context.Context) error {
	made := f.made.Encode()
	if made == f.layout.Made {
		return nil
	}
	f.layout.Made = made
	return f.m.catalog.saveLayout(ctx, f.layout)
}

// objectChanges lead from the present indexes or views to the wanted ones.
type objectChanges struct {
	drop, create []mongodesign.Spec
	// own are the sink's objects that stay. differing names a user's objects that replace wanted ones.
	own       []mongodesign.Spec
	differing []string
}

// planObjects never drops an object that a user has created or changed. With anyName, an equal
// object under another name replaces a wanted one, because the server refuses a second one.
func planObjects(present, made, wanted []mongodesign.Spec, anyName bool) (c objectChanges) {
	var staying []mongodesign.Spec
	for _, have := range present {
		isSame := func(other mongodesign.Spec) bool { return mongodesign.Same(have, other) }
		switch {
		case !slices.ContainsFunc(made, isSame):
			staying = append(staying, have)
		case slices.ContainsFunc(wanted, isSame):
			staying, c.own = append(staying, have), append(c.own, have)
		default:
			c.drop = append(c.drop, have)
		}
	}
	for _, want := range wanted {
		serves := func(have mongodesign.Spec) bool {
			changed := mongodesign.Differences(have, want)
			return len(changed) == 0 || anyName && slices.Equal(changed, []string{"name"})
		}
		switch name := mongodesign.Name(want); {
		case slices.ContainsFunc(staying, serves):
		case mongodesign.Find(staying, name) != nil:
			c.differing = append(c.differing, name)
		default:
			c.create = append(c.create, want)
		}
	}
	return c
}

// objectKind has the steps for indexes, or for views.
type objectKind struct {
	noun   string
	made   *[]mongodesign.Spec
	drop   func(name string) error
	create func(mongodesign.Spec) error
}

// change records each object before it creates it. After a crash, it would otherwise count as a user's.
func (f *fitting) change(ctx context.Context, kind objectKind, c objectChanges) error {
	for _, s := range c.drop {
		if err := kind.drop(mongodesign.Name(s)); err != nil {
			return err
		}
	}
	*kind.made = slices.Concat(c.own, c.create)
	if err := f.saveMade(ctx); err != nil {
		return err
	}
	for _, s := range c.create {
		f.noteFailure(ctx, kind.noun+" "+mongodesign.Name(s), ", or create your own "+kind.noun+" of that name",
			kind.create(s))
	}
	for _, name := range c.differing {
		f.noteDifference("keeps your "+kind.noun+" "+name+", which differs from the source's",
			"to get the source's, drop yours")
	}
	return nil
}

func (f *fitting) fitIndexes(ctx context.Context) error {
	name := f.layout.Name
	present, err := mongodesign.ReadIndexes(ctx, f.m.db.Collection(name))
	if err != nil {
		return explain(err)
	}
	// A source that is itself a copy has the sink's index.
	isOwn := func(s mongodesign.Spec) bool { return strings.HasPrefix(mongodesign.Name(s), idTextField) }
	changes := planObjects(present, f.made.Indexes, slices.DeleteFunc(f.wanted.Indexes, isOwn), true)
	if f.loading { // if a step makes values equal, the copy then lacks an index, and no documents
		changes.create = nil
	}
	return f.change(ctx, objectKind{
		noun: "index", made: &f.made.Indexes,
		drop: func(index string) error {
			return runCommand(ctx, f.m.db, "dropIndexes", name, bson.E{Key: "index", Value: index})
		},
		create: func(s mongodesign.Spec) error { return f.createIndexes(ctx, name, s) },
	}, changes)
}

func (f *fitting) createIndexes(ctx context.Context, collection string, indexes ...mongodesign.Spec) error {
	if len(indexes) == 0 {
		return nil
	}
	return runCommand(ctx, f.m.db, "createIndexes", collection, bson.E{Key: "indexes", Value: indexes})
}

func (f *fitting) fitViews(ctx context.Context) error {
	if len(f.wanted.Views)+len(f.made.Views) == 0 {
		return nil
	}
	entries, err := mongodesign.List(ctx, f.m.db, bson.D{{Key: "type", Value: "view"}})
	if err != nil {
		return explain(err)
	}
	var present []mongodesign.Spec
	for _, e := range entries {
		present = append(present, e.View())
	}
	return f.change(ctx, objectKind{
		noun: "view", made: &f.made.Views,
		drop: func(name string) error { return explain(f.m.db.Collection(name).Drop(ctx)) },
		create: func(s mongodesign.Spec) error {
			return runCommand(ctx, f.m.db, "create", mongodesign.Name(s), mongodesign.Without(s, "name")...)
		},
	}, planObjects(present, f.made.Views, f.wanted.Views, false))
}

// planOptions returns a collection's next options. An option stays if the source has never had it.
func planOptions(present, made, wanted mongodesign.Spec) mongodesign.Spec {
	for _, e := range slices.Concat(made, wanted) {
		present = mongodesign.With(present, e.Key, mongodesign.Get(wanted, e.Key))
	}
	return present
}

// planModification returns the arguments of collMod, or nil if it cannot make the changes.
func planModification(next mongodesign.Spec, changed []string) (arguments bson.D) {
	for _, key := range changed {
		value := mongodesign.Get(mongodesign.Defaults, key)
		if value == nil {
			return nil
		}
		if given := mongodesign.Get(next, key); given != nil {
			value = given
		}
		arguments = append(arguments, bson.E{Key: key, Value: value})
	}
	return arguments
}

func (f *fitting) fitOptions(ctx context.Context) error {
	l, wanted := f.layout, f.wanted.Options
	l.Lenient = l.Lenient && !f.m.bypass && !l.Designed && mongodesign.Get(wanted, "validator") != nil
	if !l.Lenient {
		if err := f.setOptions(ctx, wanted); !mongoclient.HasCode(err, codeInvalidDocument) {
			return err
		}
		l.Lenient = true
	}
	f.noteDifference("has documents that the source's validator refuses, so its own validator only warns", grantFix)
	if err := f.m.catalog.saveLayout(ctx, l); err != nil {
		return err
	}
	return f.setOptions(ctx, mongodesign.With(wanted, "validationAction", "warn"))
}

func (f *fitting) setOptions(ctx context.Context, wanted mongodesign.Spec) error {
	entries, err := mongodesign.List(ctx, f.m.db, bson.D{{Key: "name", Value: f.layout.Name}})
	if err != nil || len(entries) == 0 {
		return explain(err)
	}
	next := planOptions(entries[0].Options, f.made.Options, wanted)
	changed := mongodesign.Differences(mongodesign.Portable(entries[0].Options), mongodesign.Portable(next))
	switch arguments := planModification(next, changed); {
	case len(changed) == 0:
	case f.layout.Designed:
		f.noteDifference("is your own collection, and differs from the source in "+strings.Join(changed, ", "),
			"change these options, or drop the collection so that the pipeline loads it again")
		return nil
	case arguments != nil && f.m.designer.mayModify:
		err = runCommand(ctx, f.m.db, "collMod", f.layout.Name, arguments...)
	default:
		err = f.recreate(ctx, next)
	}
	if err != nil {
		return err
	}
	f.made.Options = wanted
	return f.saveMade(ctx)
}

// recreate copies the documents and indexes into a collection with other options, which then takes
// the name.
func (f *fitting) recreate(ctx context.Context, next mongodesign.Spec) error {
	name := f.layout.Name
	scratch := f.m.db.Collection(tables.Shorten("millrace_new_"+name, 63))
	stats, err := readStats(ctx, f.m.db.Collection(name))
	if err != nil {
		return err
	}
	if stats.Sharded {
		return errors.New("the sink would have to create the collection again, but it is sharded: set the options yourself")
	}
	if err := scratch.Drop(ctx); err != nil {
		return explain(err)
	}
	if err := f.fill(ctx, scratch.Name(), next); err != nil {
		return errors.Join(err, explain(scratch.Drop(ctx)))
	}
	if q := f.m.waiting.queues[name]; q != nil {
		q.capped = mongodesign.Get(next, "capped") != nil
	}
	if err := f.m.rename(ctx, scratch.Name(), name, true); err != nil {
		return err
	}
	return f.m.catalog.claim(ctx, f.layout)
}

func (f *fitting) fill(ctx context.Context, scratch string, next mongodesign.Spec) error {
	from, to := f.m.db.Collection(f.layout.Name), f.m.db.Collection(scratch)
	if err := runCommand(ctx, f.m.db, "create", scratch, next...); err != nil {
		return err
	}
	var copied int64
	if err := readPages(ctx, from, bson.D{}, func(page []bson.Raw) error {
		copied += int64(len(page))
		return explain(f.m.fence.write(ctx, func(ctx context.Context) error {
			_, err := to.InsertMany(ctx, page, options.InsertMany().SetBypassDocumentValidation(f.m.bypass))
			return err
		}))
	}); err != nil {
		return err
	}
	stats, err := readStats(ctx, to)
	if err != nil {
		return err
	}
	if stats.Capped && stats.Count < copied {
		return fmt.Errorf("the capped collection would keep only %d of %d documents", stats.Count, copied)
	}
	indexes, err := mongodesign.ReadIndexes(ctx, from)
	if err != nil {
		return explain(err)
	}
	return f.createIndexes(ctx, scratch, indexes...)
}
