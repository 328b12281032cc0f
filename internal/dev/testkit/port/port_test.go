package port

import (
	"net"
	"os"
	"strconv"
	"strings"
	"testing"
)

// A port that was given out stays the test's, though nobody listens on it: the node that has it may just be down.
func TestFree(t *testing.T) {
	seen := map[int]bool{}
	for i := range 300 {
		n := i%3 + 1
		p, err := Free(n)
		if err != nil {
			t.Fatal(err)
		}
		for ; n > 0; n-- {
			if seen[p] {
				t.Fatalf("port %d was given out twice", p)
			}
			seen[p], p = true, p+1
		}
	}
}

func TestFreeSkipsTaken(t *testing.T) {
	p, err := Free(1)
	if err != nil {
		t.Fatal(err)
	}
	l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(p+1)))
	if err != nil {
		t.Skipf("SKIP: port %d is taken by another program: %v", p+1, err)
	}
	defer l.Close()
	if got, err := Free(1); err != nil || got == p+1 {
		t.Errorf("Free() = %d, %v; somebody listens there", got, err)
	}
}

func TestFreeSkipsBlocksOfOtherProcesses(t *testing.T) {
	p, err := Free(1)
	if err != nil {
		t.Fatal(err)
	}
	block := p - p%blockSize
	other := blocks[block] // its listener stands for another process
	delete(blocks, block)
	defer func() { blocks[block] = other }()
	next.Store(uint32(block - first))
	if got, err := Free(1); err != nil || got-got%blockSize == block {
		t.Errorf("Free() = %d, %v; another process has the ports from %d on", got, err, block)
	}
}

// The kernel gives none of these ports to a client.
func TestBelowClients(t *testing.T) {
	b, err := os.ReadFile("/proc/sys/net/ipv4/ip_local_port_range")
	if err != nil {
		t.Skipf("SKIP: the range of clients' ports is read on Linux: %v", err)
	}
	if low, _ := strconv.Atoi(strings.Fields(string(b))[0]); low < first+count {
		t.Errorf("clients get ports from %d on, and tests' servers get those up to %d", low, first+count)
	}
}
