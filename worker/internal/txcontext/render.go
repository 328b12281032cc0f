package txcontext

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/internal/format/change"
)

// bytesMax limits a context, because each change of the transaction repeats it.
const bytesMax = 8 << 10

// flaw describes a context that differs from the written one.
type flaw struct{ cause, fix string }

var (
	noObject = &flaw{"is not a JSON object", `write an object, such as {"user":"alice"}`}
	unlogged = &flaw{
		"may lack values, because the log has only a part of its row",
		"insert a new row or document in each transaction, with a value for each column",
	}
	tooLarge = &flaw{
		fmt.Sprintf("exceeds %d KiB, so it lacks its largest members", bytesMax>>10),
		"write a smaller context, or add these members to context.exclude",
	}
)

// render returns a context as a JSON object on one line, of at most bytesMax bytes.
func render(e *connectors.ContextEvent, exclude []string) (_ string, found *flaw) {
	text, partial := e.Text, e.Partial
	if e.Table != nil {
		row := change.RowOf(e.Table, e.Row)
		text, partial = row.AppendJSON(nil), len(row) < len(e.Row)
	}
	var members map[string]json.RawMessage
	if json.Unmarshal(bytes.ToValidUTF8(text, []byte("\uFFFD")), &members) != nil || members == nil {
		members, found = map[string]json.RawMessage{}, noObject
		if len(exclude) == 0 { // otherwise the text could show an excluded value
			members["text"] = marshal(string(text))
		}
	} else if partial {
		found = unlogged
	}
	maps.DeleteFunc(members, func(name string, _ json.RawMessage) bool { return hasName(exclude, name) })
	if found != nil {
		members[connectors.ContextIncompleteMember] = marshal(true)
	}
	if out := marshal(members); len(out) <= bytesMax {
		return string(out), found
	}
	return string(marshal(smallest(members))), tooLarge
}

// smallest returns as many members as fit. The name of a user is rarely among the large ones.
func smallest(members map[string]json.RawMessage) map[string]json.RawMessage {
	kept := map[string]json.RawMessage{connectors.ContextIncompleteMember: marshal(true)}
	free := bytesMax - len(marshal(kept))
	for _, name := range slices.SortedFunc(maps.Keys(members), func(a, b string) int {
		return cmp.Or(cmp.Compare(len(a)+len(members[a]), len(b)+len(members[b])), cmp.Compare(a, b))
	}) {
		if free -= len(marshal(name)) + len(members[name]) + len(":,"); free < 0 {
			break
		}
		kept[name] = members[name]
	}
	return kept
}

func marshal(v any) []byte {
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(v) // v has only texts and valid JSON
	return bytes.TrimSpace(out.Bytes())
}
