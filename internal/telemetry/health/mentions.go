package health

import (
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
	clusterv1 "github.com/millrace/millrace/proto/cluster/v1"
)

// MentionsMessage returns the message of mentions, or nil if they name no key.
func MentionsMessage(m configdef.Mentions) *clusterv1.Mentions {
	text, spans := m.Map(func(s string) string { return strings.ToValidUTF8(s, "\uFFFD") }).Split()
	if len(spans) == 0 {
		return nil
	}
	out := &clusterv1.Mentions{Text: text}
	for _, s := range spans {
		out.Keys = append(out.Keys, &clusterv1.Span{Start: int32(s.Start), End: int32(s.End)})
	}
	return out
}

// MentionsOf is the inverse of MentionsMessage. m may be nil.
func MentionsOf(m *clusterv1.Mentions) configdef.Mentions {
	var spans []configdef.Span
	for _, s := range m.GetKeys() {
		spans = append(spans, configdef.Span{Start: int(s.GetStart()), End: int(s.GetEnd())})
	}
	return configdef.NewMentions(m.GetText(), spans)
}
