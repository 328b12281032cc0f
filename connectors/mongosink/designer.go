package mongosink

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"go.mongodb.org/mongo-driver/v2/bson"
	"go.mongodb.org/mongo-driver/v2/mongo"
	"go.mongodb.org/mongo-driver/v2/mongo/options"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/internal/follow"
	"github.com/millrace/millrace/connectors/internal/mongodesign"
	"github.com/millrace/millrace/connectors/record"
)

// designer gives the mirrors for an application the options, indexes and views of their sources. A
// part that fails never stops the documents: the status names it, and later checks try it again.
type designer struct {
	m       *mirror
	enabled bool
	// mayModify means that the user may run collMod.
	mayModify bool
	// unfinished has the collections that differ from their designs. listed means that the task has
	// looked at the collections of its predecessor.
	unfinished map[string]attempt
	listed     bool
	checked    time.Time
}

// attempt is the result of applying a design.
type attempt struct {
	findings []connectors.Finding
	retryAt  time.Time
}

// readPrivileges notes the privileges that the role dbAdmin adds to readWrite.
func (d *designer) readPrivileges(ctx context.Context) error {
	var status struct {
		Info struct {
			Users      []bson.Raw `bson:"authenticatedUsers"`
			Privileges []struct {
				Resource bson.M
				Actions  []string
			} `bson:"authenticatedUserPrivileges"`
		} `bson:"authInfo"`
	}
	command := bson.D{{Key: "connectionStatus", Value: 1}, {Key: "showPrivileges", Value: true}}
	if err := d.m.db.RunCommand(ctx, command).Decode(&status); err != nil {
		return explain(err)
	}
	var actions []string
	for _, p := range status.Info.Privileges {
		inDatabase := p.Resource["db"] == "" || p.Resource["db"] == d.m.db.Name()
		if p.Resource["anyResource"] != nil || inDatabase && p.Resource["collection"] == "" {
			actions = append(actions, p.Actions...)
		}
	}
	all := len(status.Info.Users) == 0 || slices.Contains(actions, "anyAction")
	d.mayModify = all || slices.Contains(actions, "collMod")
	d.m.bypass = all || slices.Contains(actions, "bypassDocumentValidation")
	return nil
}

// Describe implements follow.Describer. It stores the source's design, with the target's names.
func (m *mirror) Describe(ctx context.Context, s *follow.State, described follow.Description) error {
	def := described.Event.Definition
	if !m.designer.enabled || def == nil || def.Design == "" {
		return nil
	}
	design, err := mongodesign.Decode(def.Design)
	if err != nil {
		return err
	}
	database, own, _ := strings.Cut(described.Event.Name, ".")
	for i, view := range design.Views {
		design.Views[i] = mongodesign.RenameView(view, func(name string) string {
			if name == own {
				return s.Target
			}
			topic := strings.TrimSuffix(described.Event.Origin, own) + name
			return m.names.Name(&record.Table{Database: database, Name: name}, topic)
		})
	}
	return m.catalog.editLayout(ctx, s.Target, func(l *layout) {
		former, _ := mongodesign.Decode(l.Design) // the new design replaces a damaged one
		if keepsLonger(former, design) {
			s.Differ("its former TTL may have removed documents that the source now keeps")
		}
		l.Design, l.Lenient = design.Encode(), l.Lenient && mongodesign.Same(former.Options, design.Options)
	})
}

// keepsLonger reports whether a TTL was raised, changed or removed.
func keepsLonger(former, now mongodesign.Design) bool {
	isRaised := func(a, b mongodesign.Spec) bool {
		before, had := mongodesign.Number(a, ttlOption)
		after, has := mongodesign.Number(b, ttlOption)
		changed := mongodesign.Differences(a, b)
		selectsOthers := slices.Contains(changed, "key") || slices.Contains(changed, "partialFilterExpression")
		return had && (!has || after > before || selectsOthers)
	}
	return isRaised(former.Options, now.Options) || slices.ContainsFunc(former.Indexes, func(x mongodesign.Spec) bool {
		return isRaised(x, mongodesign.Find(now.Indexes, mongodesign.Name(x)))
	})
}

// apply brings a collection in line with its stored design. It returns only errors that may pass.
func (d *designer) apply(ctx context.Context, name string) error {
	began, states := time.Now(), d.m.follower.StatesOf(name)
	f := fitting{m: d.m, table: sourceOf(states), loading: slices.ContainsFunc(states, (*follow.State).Loading)}
	if slices.ContainsFunc(states, func(s *follow.State) bool { return !s.Dropped && !s.Naming.Aside }) {
		f.run(ctx, name)
	}
	if f.err != nil {
		return f.err
	}
	if _, had := d.unfinished[name]; !had && len(f.findings) == 0 {
		return nil
	}
	delete(d.unfinished, name)
	if len(f.findings) > 0 { // a build that keeps failing gets a tenth of the time
		d.unfinished[name] = attempt{f.findings, time.Now().Add(9 * time.Since(began))}
	}
	var all []connectors.Finding
	for _, name := range slices.Sorted(maps.Keys(d.unfinished)) {
		all = append(all, d.unfinished[name].findings...)
	}
	d.m.tc.SetFindings("designs", all...)
	return nil
}

// check repeats the unfinished work, also that of the task's predecessor. Without now, it waits
// longer between two attempts.
func (d *designer) check(ctx context.Context, now bool) error {
	if !now && (len(d.unfinished) == 0 || time.Since(d.checked) < patience) {
		return nil
	}
	d.checked = time.Now()
	couldModify := d.mayModify
	if err := errors.Join(d.readPrivileges(ctx), d.m.follower.Load(ctx)); err != nil {
		return err
	}
	if !d.listed {
		for _, s := range d.m.follower.States() {
			if s.Target != "" {
				d.unfinished[s.Target] = attempt{}
			}
		}
		d.listed = true
	}
	for _, name := range slices.Sorted(maps.Keys(d.unfinished)) {
		isEarly := time.Now().Before(d.unfinished[name].retryAt) && d.mayModify == couldModify
		if isEarly || d.m.follower.CheckOwner(ctx, name) != nil {
			continue
		}
		if err := d.apply(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// relax lets the source's validator only warn, if the user cannot bypass it. The source can have
// documents that are older than its validator. It reports whether it has tried a change.
func (d *designer) relax(ctx context.Context, name string) (relaxed bool, err error) {
	if !d.enabled || d.m.bypass {
		return false, nil
	}
	err = d.m.catalog.editLayout(ctx, name, func(l *layout) { relaxed, l.Lenient = !l.Lenient, true })
	if err != nil || !relaxed {
		return false, err
	}
	return true, d.apply(ctx, name)
}

// removeStamps removes the field of an ended reload, which an application or its validator may refuse.
func (d *designer) removeStamps(ctx context.Context, name string) error {
	states := d.m.follower.StatesOf(name)
	if len(states) != 1 {
		return nil
	}
	s := states[0]
	isNeeded := s.Stamping || s.Guard.Spared > 0
	if isNeeded || s.Ended.Stamp == 0 {
		return nil
	}
	defer d.m.keepAlive()()
	stamped, unset := operation(follow.StampColumn, "$exists", true), operation("$unset", follow.StampColumn, "")
	err := d.m.waiting.changeBoth(ctx, name, func(c *mongo.Collection) error {
		_, err := c.UpdateMany(ctx, stamped, unset, options.UpdateMany().SetBypassDocumentValidation(d.m.bypass))
		return err
	})
	if err != nil {
		return err
	}
	return d.m.catalog.editLayout(ctx, name, func(l *layout) { l.Lenient = false }) // the stamp may have been the cause
}

// dropViews drops the views that the sink has created on a collection.
func (d *designer) dropViews(ctx context.Context, name string) error {
	l, _, err := d.m.catalog.readLayout(ctx, name)
	if l == nil || err != nil {
		return err
	}
	f := fitting{m: d.m, layout: l}
	f.made, err = mongodesign.Decode(l.Made)
	if err != nil {
		return fmt.Errorf("collection %s: %w", name, err)
	}
	return errors.Join(f.fitViews(ctx), f.err)
}
