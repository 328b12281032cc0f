package notifysink

import (
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors/configdef"
)

// mention is whom each message calls.
type mention struct {
	phones, users []string // never nil: the services want lists
	all           bool
}

// mentionOf sorts the entries of message.mention: what has only digits is a phone number.
func mentionOf(list []string) mention {
	m := mention{phones: []string{}, users: []string{}}
	for _, one := range list {
		switch {
		case one == "all":
			m.all = true
		case strings.Trim(one, "+-0123456789") == "":
			m.phones = append(m.phones, one)
		default:
			m.users = append(m.users, one)
		}
	}
	return m
}

// names is the line that a text ends with for those whom the service calls only if the text names
// them. Everybody needs no name.
func (w *web) names() string {
	var out []string
	switch {
	case w.name == "dingtalk":
		for _, one := range slices.Concat(w.mention.phones, w.mention.users) {
			out = append(out, "@"+one)
		}
	case w.name == "wecom" && w.markdown:
		for _, one := range w.mention.users {
			out = append(out, "<@"+one+">")
		}
	}
	if len(out) == 0 {
		return ""
	}
	return "\n\n" + strings.Join(out, " ")
}

// unheard finds those of message.mention whom the service does not call.
func unheard(v configdef.Values) error {
	m := mentionOf(v.List(Mention))
	if v.String(Channel) != "wecom" || v.String(Format) != "markdown" || len(m.phones) == 0 && !m.all {
		return nil
	}
	return configdef.Errorf("WeCom's markdown mentions people only by account id, not by phone number, and cannot "+
		"mention everybody: use ids, or set %s=text", configdef.Ref(Format))
}
