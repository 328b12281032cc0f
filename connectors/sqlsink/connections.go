package sqlsink

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/millrace/millrace/connectors/sqlsink/internal/sqldb"
)

const (
	// connectWithin bounds the wait for further connections: a full pooler accepts one, and then does not answer.
	connectWithin = 5 * time.Second
	// connectPause is the time until the next attempt after the server has had too few connections.
	connectPause = 30 * time.Second
)

// connectionIdleMax is how long a further connection stays open without use. Tests shorten it.
var connectionIdleMax = 30 * time.Second

// connections holds the connections that a task has beside its own.
type connections struct {
	*session
	// onStream gives them the settings of a stream.
	onStream bool
	// retryAt is the time of the next attempt to get more of them.
	retryAt time.Time

	// mu guards further against the timer, which closes idle connections. The task holds it from
	// acquire to release.
	mu      sync.Mutex
	further []furtherConnection
	timer   *time.Timer
}

type furtherConnection struct {
	sqldb.Database
	usedAt time.Time
}

// acquire returns at most n connections, with the task's own first. The error says why there are fewer.
// In any case, the caller must call release.
func (c *connections) acquire(ctx context.Context, n int) (all []sqldb.Database, err error) {
	c.mu.Lock()
	if len(c.further) < n-1 && time.Now().After(c.retryAt) {
		if err = c.grow(ctx, n-1); err != nil {
			c.retryAt = time.Now().Add(connectPause)
		}
	}
	all = []sqldb.Database{c.db}
	for _, conn := range c.further[:min(n-1, len(c.further))] {
		all = append(all, conn.Database)
	}
	return all, err
}

// release ends the use of the n connections from acquire.
func (c *connections) release(n int) {
	defer c.mu.Unlock()
	for i := range n - 1 {
		c.further[i].usedAt = time.Now()
	}
	c.closeIdle()
}

// grow opens connections until there are so many further ones. It leaves half of the server's free
// connections to applications and other tasks.
func (c *connections) grow(ctx context.Context, wanted int) error {
	ctx, cancel := context.WithTimeout(ctx, connectWithin)
	defer cancel()
	var errs []error
	if free, err := c.db.FreeConnections(ctx); err == nil && (free+len(c.further))/2 < wanted {
		wanted = (free + len(c.further)) / 2
		errs = append(errs, fmt.Errorf("the server has only %d free connections for this user", free))
	}
	opened := make([]sqldb.Database, max(0, wanted-len(c.further)))
	failures := make([]error, len(opened))
	var connecting sync.WaitGroup
	for i := range opened {
		connecting.Go(func() { opened[i], failures[i] = c.connect(ctx) })
	}
	connecting.Wait()
	for _, db := range opened {
		if db != nil {
			c.further = append(c.further, furtherConnection{Database: db})
		}
	}
	return cmp.Or(append(errs, failures...)...)
}

func (c *connections) connect(ctx context.Context) (sqldb.Database, error) {
	db, err := c.connector.Connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("cannot connect: %w", err)
	}
	if !c.onStream {
		return db, nil
	}
	forStream, err := db.ForStream(ctx)
	if err != nil {
		_ = db.Close()
		return nil, fmt.Errorf("cannot connect: %w", err)
	}
	return forStream, nil
}

// closeIdle closes the connections that have not been used for a while, and sets the timer for the
// others. Later connections are never used without the earlier ones. The caller holds mu.
func (c *connections) closeIdle() {
	if c.timer != nil {
		c.timer.Stop()
	}
	for len(c.further) > 0 {
		last := c.further[len(c.further)-1]
		if left := connectionIdleMax - time.Since(last.usedAt); left > 0 {
			c.timer = time.AfterFunc(left, func() {
				c.mu.Lock()
				defer c.mu.Unlock()
				c.closeIdle()
			})
			return
		}
		_ = last.Close()
		c.further = c.further[:len(c.further)-1]
	}
}

// closeAll closes the further connections. The next acquire opens new ones.
func (c *connections) closeAll() (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.further {
		err = errors.Join(err, conn.Close())
	}
	c.further = nil
	c.closeIdle()
	return err
}
