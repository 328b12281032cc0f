package wording

import (
	"regexp"
	"slices"
	"strings"
)

// mention is a place where a message may name a key, as key or key=value.
type mention struct {
	Start, End int
	Key, Value string
}

// quotedData matches quotations and rows. keyOrData matches it first, so that no word inside them
// counts.
const quotedData = `"(?:[^"\\]|\\.)*"|\B'[^']*'|` + "`[^`]*`" + `|\{[^}]*\}|(?:=|contains )\([^)]*\)`

var (
	// keyOrData matches a dotted name with an optional value.
	keyOrData = regexp.MustCompile(quotedData + `|([\pL\w-]+(?:\.[\pL\w-]+)+)(?:=([\w-]+(?:\.[\w-]+)*))?`)
	// A name counts as a key only next to one of these words, because a table or value can have a
	// key's name. TestMessagesUseKeysOfFile finds the messages that need another word.
	wordsBeforeKey = strings.Fields("add and as below both but by change check correct either for in increase it " +
		"lower need needs of or raise remove see set than to use which with without")
	wordsAfterKey = strings.Fields("and cannot gives has is lets must names needs points")
	nounsOfData   = strings.Fields("collection column field file index row table tables topic value")
)

// findMentions returns the dotted names that a text uses as one would use a key.
func findMentions(text string) (found []mention) {
	for _, at := range keyOrData.FindAllStringSubmatchIndex(text, -1) {
		if at[2] < 0 {
			continue
		}
		m := mention{Start: at[0], End: at[1], Key: text[at[2]:at[3]]}
		if at[4] >= 0 {
			m.Value = text[at[4]:at[5]]
		}
		continuesList := len(found) > 0 && text[found[len(found)-1].End:m.Start] == ", "
		if continuesList || surroundsKey(text[:m.Start], text[m.End:]) {
			found = append(found, m)
		}
	}
	return found
}

// surroundsKey reports whether the texts before and after a name mark it as a key.
func surroundsKey(before, after string) bool {
	if strings.HasSuffix(before, " (") {
		return true
	}
	before, spaced := strings.CutSuffix(before, " ")
	previous := strings.ToLower(before[strings.LastIndexAny(before, " \n(")+1:])
	if !spaced && before != "" || slices.Contains(nounsOfData, previous) {
		return false
	}
	next, _, _ := strings.Cut(strings.TrimPrefix(after, " "), " ")
	isHeading := before == "" && next == ":"
	return isHeading || slices.Contains(wordsBeforeKey, previous) || slices.Contains(wordsAfterKey, next)
}
