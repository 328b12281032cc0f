package hosting

import (
	"bytes"
	"net"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/function/fleet"
	hostingv1 "github.com/millrace/millrace/proto/hosting/v1"
)

// yieldingConn is a buffer that lets other goroutines run before each write.
type yieldingConn struct {
	net.Conn
	mu     sync.Mutex
	buffer bytes.Buffer
}

func (c *yieldingConn) SetReadDeadline(time.Time) error  { return nil }
func (c *yieldingConn) SetWriteDeadline(time.Time) error { return nil }
func (c *yieldingConn) Read(b []byte) (int, error)       { return c.buffer.Read(b) }

func (c *yieldingConn) Write(b []byte) (int, error) {
	for range b { // a report with samples is longer, and so takes longer
		runtime.Gosched()
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.buffer.Write(b)
}

// The owner reads nothing after the last report, so all usage must come with it or before it.
func TestUsagePrecedesLastReport(t *testing.T) {
	for range 100 {
		g := &guest{host: &Host{}, wire: newWire(&yieldingConn{}), began: time.Now()}
		g.addSample(fleet.Sample{Elapsed: time.Second, CPU: time.Second})
		var senders sync.WaitGroup
		senders.Go(func() { _ = g.send(&hostingv1.Report{End: hostingv1.End_END_FAILED}) })
		senders.Go(func() { _ = g.send(&hostingv1.Report{}) })
		senders.Wait()
		var first hostingv1.Report
		if err := g.wire.receive(&first, time.Time{}); err != nil {
			t.Fatal(err)
		}
		if len(first.Samples) != 1 {
			t.Fatalf("the report %v has overtaken the usage", &first)
		}
	}
}
