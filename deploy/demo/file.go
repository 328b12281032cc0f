package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/dev/testkit/shop"
)

// fileShop appends new orders to a file, as lines of JSON. Its copy is a directory of such files.
type fileShop struct {
	path, copyDir string

	mu       sync.Mutex // guards all below
	orders   []fileOrder
	currency string
}

type fileOrder struct {
	ID       uint64 `json:"id"`
	Seq      uint64 `json:"seq"`
	Email    string `json:"email"`
	Phone    string `json:"phone"`
	Quantity int    `json:"quantity"`
	Currency string `json:"currency,omitempty"`
}

func newFileShop(dir string) (*fileShop, error) {
	s := &fileShop{path: filepath.Join(dir, "shop", "orders.jsonl"), copyDir: filepath.Join(dir, "copy")}
	if err := os.MkdirAll(filepath.Dir(s.path), 0o700); err != nil {
		return nil, err
	}
	return s, s.appendOrders(initialOrders)
}

func (s *fileShop) appendOrders(n int) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	var lines bytes.Buffer
	for range n {
		id := uint64(len(s.orders) + 1)
		order := fileOrder{
			ID: id, Seq: id, Quantity: 1 + rand.IntN(9), Currency: s.currency,
			Email: fmt.Sprintf("user%d@example.com", rand.IntN(1e6)),
			Phone: fmt.Sprintf("+49 170 %07d", rand.IntN(1e7)),
		}
		if err := json.NewEncoder(&lines).Encode(order); err != nil {
			return err
		}
		s.orders = append(s.orders, order)
	}
	f, err := os.OpenFile(s.path, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}
	_, err = lines.WriteTo(f)
	return errors.Join(err, f.Close())
}

// Write appends about rate orders a second until ctx ends.
func (s *fileShop) Write(ctx context.Context, rate int) error {
	const batchesPerSecond = 10
	ticks := time.Tick(time.Second / batchesPerSecond)
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticks:
		}
		if err := s.appendOrders(rate / batchesPerSecond); err != nil {
			return err
		}
	}
}

// Changes returns the number of orders that Write has appended.
func (s *fileShop) Changes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.orders) - initialOrders
}

// History returns an insert for each order.
func (s *fileShop) History() map[uint64][]shop.Made {
	s.mu.Lock()
	defer s.mu.Unlock()
	history := map[uint64][]shop.Made{}
	for _, o := range s.orders {
		history[o.ID] = []shop.Made{{ID: o.ID, Op: shop.Insert, Seq: o.Seq, At: o.Seq}}
	}
	return history
}

func (s *fileShop) endpoints() (from, to string) {
	return pathURL("file", s.path) + "\n    key: [id]", pathURL("file", s.copyDir) + "?format=jsonl"
}

func (s *fileShop) changeSchema(context.Context) error {
	say("New orders have the field currency.")
	s.mu.Lock()
	s.currency = "EUR"
	s.mu.Unlock()
	return s.appendOrders(1)
}

func (s *fileShop) readRows(context.Context) (want, got rows, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	want, got = rows{}, rows{}
	for _, order := range s.orders {
		order.Email, order.Phone = fmt.Sprintf("%x", sha256.Sum256([]byte(order.Email))), ""
		want[fmt.Sprint("orders ", order.ID)] = fmt.Sprintf("%+v", order)
	}
	err = readLines(s.copyDir, func(line []byte) error {
		var order fileOrder
		err := json.Unmarshal(line, &order)
		if order.ID != 0 { // Lines without values mark loads and schema changes.
			got[fmt.Sprint("orders ", order.ID)] += fmt.Sprintf("%+v", order)
		}
		return err
	})
	return want, got, err
}
