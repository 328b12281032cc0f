package mongodesign

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"
)

func parse(t *testing.T, text string) (s Spec) {
	t.Helper()
	if err := bson.UnmarshalExtJSON([]byte(text), false, &s); err != nil {
		t.Fatal(err)
	}
	return s
}

func TestViews(t *testing.T) {
	views := []Spec{
		parse(t, `{"name":"top","viewOn":"base","pipeline":[{"$match":{"from":"x"}},
			{"$facet":{"from":[{"$lookup":{"from":"b","pipeline":[{"$unionWith":"a"}]}}]}}]}`),
		parse(t, `{"name":"base","viewOn":"a"}`),
		parse(t, `{"name":"broken","viewOn":"a","pipeline":[{"$unionWith":{"coll":"c"}}]}`),
	}
	if got := Inputs(RenameView(views[0], strings.ToUpper)); !slices.Equal(got, []string{"BASE", "B", "A"}) {
		t.Errorf("inputs: %v", got)
	}
	designs := map[string]Design{"a": {}, "b": {}}
	omitted := attachViews(designs, views)
	got, err := Decode(designs["a"].Encode())
	if err != nil || !reflect.DeepEqual(got.Views, []Spec{views[1], views[0]}) || len(omitted) != 1 {
		t.Errorf("views %v, omitted %v: %v", got.Views, omitted, err)
	}
}

func TestLongs(t *testing.T) {
	want := parse(t, `{"a":1,"b":[2,{"$numberLong":"2"},{"a":{"$numberLong":"-3"}}]}`)
	raw, err := bson.Marshal(want)
	got := parse(t, `{"a":1,"b":[2,2,{"a":-3}]}`)
	if RestoreLongs(got, MarkLongs(raw)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v: %v", got, want, err)
	}
}
