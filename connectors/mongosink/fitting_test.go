package mongosink

import (
	"reflect"
	"testing"

	"github.com/millrace/millrace/connectors/internal/mongodesign"
)

func indexOn(name, field string) mongodesign.Spec {
	return mongodesign.With(operation("key", field, 1), "name", name)
}

func TestOnlyOwnIndexesAreDropped(t *testing.T) {
	type list = []mongodesign.Spec
	kept, gone, added := indexOn("kept", "a"), indexOn("gone", "b"), indexOn("added", "c")
	present := list{kept, gone, indexOn("users", "d"), indexOn("replaced", "x"), indexOn("alias", "f")}
	made := list{kept, gone, indexOn("replaced", "e")}
	wanted := list{kept, added, indexOn("replaced", "e"), indexOn("original", "f")}
	want := objectChanges{drop: list{gone}, create: list{added}, own: list{kept}, differing: []string{"replaced"}}
	if got := planObjects(present, made, wanted, true); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestKeepsLonger(t *testing.T) {
	withTTL := func(seconds any) mongodesign.Design {
		return mongodesign.Design{Indexes: []mongodesign.Spec{mongodesign.With(indexOn("ttl", "at"), ttlOption, seconds)}}
	}
	for seconds, want := range map[any]bool{int32(1): false, 60.0: false, int64(61): true, nil: true} {
		if got := keepsLonger(withTTL(int32(60)), withTTL(seconds)); got != want {
			t.Errorf("from 60 to %v: %t", seconds, got)
		}
	}
}
