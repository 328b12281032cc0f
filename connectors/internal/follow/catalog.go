package follow

import (
	"context"
	"slices"

	"github.com/millrace/millrace/connectors"
)

// Store keeps the states of a follower.
type Store interface {
	// Identify returns an empty state with the Key, ID, Topic and Partition of an event's table. The
	// ID of a stream's table begins with the source connector's name and a slash.
	Identify(e *connectors.TableEvent, tp connectors.TopicPartition) *State
	Load(ctx context.Context) ([]*State, error)
	// Save stores the states in this order, and keeps no reference to them. It may delete a state
	// without a target.
	Save(ctx context.Context, states ...*State) error
}

// catalog indexes the states in memory. Its maps are nil until they are loaded.
type catalog struct {
	states   map[string]*State
	byTarget map[string][]*State
	// byFormer has the states by Naming.Former. An entry may be outdated.
	byFormer map[string]*State
}

// put adds a state, in place of another one with its key.
func (c *catalog) put(s *State) {
	if old := c.states[s.Key]; old != nil {
		c.unindex(old)
	}
	if c.states[s.Key] = s; s.Target != "" {
		c.byTarget[s.Target] = append(c.byTarget[s.Target], s)
	}
	if s.Naming.Former != "" {
		c.byFormer[s.Naming.Former] = s
	}
}

func (c *catalog) unindex(s *State) {
	if c.byTarget[s.Target] = c.holders(s.Target, s); len(c.byTarget[s.Target]) == 0 {
		delete(c.byTarget, s.Target)
	}
}

func (c *catalog) setTarget(s *State, target string) {
	c.unindex(s)
	delete(c.states, s.Key)
	s.Target, s.Types = target, nil
	c.put(s)
}

// holders returns the states with rows in a table, including dropped ones. It leaves out except.
func (c *catalog) holders(table string, except *State) []*State {
	return slices.DeleteFunc(slices.Clone(c.byTarget[table]), func(o *State) bool { return o == except })
}

// others returns the states that match, except s. It looks at all states.
func (c *catalog) others(s *State, match func(*State) bool) (found []*State) {
	for _, o := range c.states {
		if o != s && match(o) {
			found = append(found, o)
		}
	}
	return found
}

// Load reads the stored states, unless they are in memory.
func (f *Follower) Load(ctx context.Context) error {
	if f.states != nil {
		return nil
	}
	states, err := f.store.Load(ctx)
	if err != nil {
		return err
	}
	f.catalog = catalog{states: map[string]*State{}, byTarget: map[string][]*State{}, byFormer: map[string]*State{}}
	f.routes = nil
	for _, s := range states {
		f.put(s)
	}
	f.showQuestions()
	return nil
}

// Forget discards the states in memory. A transactional target calls it after a rollback.
func (f *Follower) Forget() {
	f.catalog = catalog{}
	f.gate.forget()
}

// ForgetTables is Forget for a rollback that has undone no state.
func (f *Follower) ForgetTables() { f.gate.forget() }

// States returns all loaded states.
func (f *Follower) States() []*State { return f.others(nil, func(*State) bool { return true }) }

// StatesOf returns the loaded states with rows in a table. The caller must not change the slice.
func (f *Follower) StatesOf(table string) []*State { return f.byTarget[table] }

func (f *Follower) save(ctx context.Context, states ...*State) error {
	if err := f.tc.RequireSingleTask(ctx); err != nil {
		return err
	}
	for _, s := range states {
		s.shapes = nil
		if f.inEvent { // an event stores the state of each table that it changes
			delete(f.marks.untouched, s.Target)
		}
	}
	f.routes = nil
	if f.gate != nil {
		f.gate.checksLog = nil
	}
	return f.store.Save(ctx, states...)
}
