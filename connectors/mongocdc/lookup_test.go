package mongocdc

import (
	"testing"

	"go.mongodb.org/mongo-driver/v2/bson"

	"github.com/millrace/millrace/internal/verify/contract"
)

func FuzzFilterOfKeys(f *testing.F) {
	for _, text := range []string{"", "1.5", `{"a":1}`, `{"$regularExpression":{"pattern":".","options":""}}`} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		filter, err := bson.Marshal(filterOfKeys(contract.Keys{Values: [][]string{{text}}}))
		if err != nil {
			t.Fatal(err)
		}
		ids, err := bson.Raw(filter).Lookup("_id", "$in").Array().Values()
		if err != nil || ids[0].StringValue() != text || ids[len(ids)-1].Type == bson.TypeRegex {
			t.Errorf("got %v, %v", ids, err)
		}
	})
}
