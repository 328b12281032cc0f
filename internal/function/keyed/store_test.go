package keyed

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"strings"
	"testing"
)

// A store equals a map, also across its flushes and after whole ranges were deleted.
func TestStoreEqualsMap(t *testing.T) {
	t.Parallel()
	dir, random, want := t.TempDir(), rand.New(rand.NewPCG(1, 2)), map[string]string{}
	s, err := Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	for round := range 12 {
		for range 1500 {
			key, value := fmt.Sprint(random.IntN(9000)), strings.Repeat(fmt.Sprint(random.Int()), 150)
			s.Put(Entry{key, []byte(value)})
			want[key] = value
			if other := fmt.Sprint(random.IntN(9000)); string(s.Get(other)) != want[other] {
				t.Fatalf("round %d: key %s has a wrong value", round, other)
			}
		}
		for _, e := range s.Scan(fmt.Sprint(round%9+1), "", 9000) {
			s.Put(Entry{Key: e.Key})
		}
		maps.DeleteFunc(want, func(key, _ string) bool { return strings.HasPrefix(key, fmt.Sprint(round%9+1)) })
		got := map[string]string{}
		for page := s.Scan("", "", 7); len(page) > 0; page = s.Scan("", page[len(page)-1].Key, 7) {
			for _, e := range page {
				got[e.Key] = string(s.Get(e.Key))
			}
		}
		if !maps.Equal(got, want) || s.Err() != nil {
			t.Fatalf("round %d: %d keys, want %d: %v", round, len(got), len(want), s.Err())
		}
	}
	if files, _ := os.ReadDir(dir); len(files) > 0 {
		t.Errorf("a crash would leave %v", files)
	}
}
