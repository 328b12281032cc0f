// Package port finds TCP ports for servers that a test starts a moment later, stops, and starts again.
//
// The kernel's own choice (port 0) is for who binds it at once and keeps it. A port that is let go of, to be bound by another process or after
// a restart, can become the local end of anybody's connection meanwhile, and then nobody can listen on it. These ports lie below the range
// that the kernel hands out to clients, and below those of the servers that testkit/servers starts.
//
// It starts no goroutines.
package port

import (
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
)

const (
	first = 10_000
	count = 10_000
	// blockSize is the number of ports that a process reserves at a time.
	blockSize = 100
)

// next walks through the ports from a random one on: what was given out once is not given out again while others are left, though nobody
// listens on it at the moment. Two processes begin at different places.
var next atomic.Uint32

func init() { next.Store(rand.Uint32N(count)) }

// Free returns the first of n ports in a row on 127.0.0.1 that nobody listens on and that this process has not been given before.
func Free(n int) (int, error) {
	for range count / n {
		at := int(next.Add(uint32(n))-uint32(n)) % count
		if at+n <= count && reserve(first+at, n) && free(first+at, n) {
			return first + at, nil
		}
	}
	return 0, fmt.Errorf("no %d ports in a row are free between %d and %d", n, first, first+count)
}

// Addr returns one such port as host:port.
func Addr() (string, error) {
	p, err := Free(1)
	return net.JoinHostPort("127.0.0.1", strconv.Itoa(p)), err
}

var (
	mu sync.Mutex // guards: blocks
	// blocks has a listener on the first port of each reserved block. It stays open until the process ends.
	blocks = map[int]net.Listener{}
)

// reserve reports whether n ports lie in a block of this process, and reserves their block if it is free. Otherwise
// two test processes could get the same port before either one listens on it.
func reserve(from, n int) bool {
	block := from - from%blockSize
	if from == block || from+n > block+blockSize {
		return false
	}
	mu.Lock()
	defer mu.Unlock()
	if blocks[block] == nil {
		l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(block)))
		if err != nil {
			return false
		}
		blocks[block] = l
	}
	return true
}

func free(from, n int) bool {
	for p := from; p < from+n; p++ {
		// On all addresses, since some servers take them all.
		l, err := net.Listen("tcp", ":"+strconv.Itoa(p))
		if err != nil {
			return false
		}
		_ = l.Close()
	}
	return true
}
