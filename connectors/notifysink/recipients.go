package notifysink

import (
	"context"
	"errors"
	netmail "net/mail"
	"net/textproto"
	"regexp"
	"slices"
	"strings"

	"github.com/wneessen/go-mail"

	"github.com/millrace/millrace/connectors"
)

// isAddressTemplate reports whether mail.to takes the recipient from each event.
func isAddressTemplate(to string) bool { return strings.Contains(to, "{{") }

// oneAddress parses the recipient from an event. A list, a group or a display name could send a row's
// mail to others, so only a plain address passes.
func oneAddress(text string) (*netmail.Address, error) {
	text = strings.TrimSpace(text)
	a, err := netmail.ParseAddress(text)
	if err != nil || a.Address != text {
		return nil, &failure{content: true, err: errors.New("the recipient from the row is not one plain mail address")}
	}
	return a, nil
}

// recipients are the addresses of one mail.
type recipients struct{ to, cc []*netmail.Address }

func (m *mailer) recipientsOf(n *notice) (r recipients, err error) {
	r.cc, _ = netmail.ParseAddressList(m.cc) // the spec has checked the lists
	if !isAddressTemplate(m.to) {
		r.to, _ = netmail.ParseAddressList(m.to)
		return r, nil
	}
	own, err := oneAddress(n.to)
	r.to = []*netmail.Address{own}
	return r, err
}

func addressTexts(list []*netmail.Address) (texts []string) {
	for _, a := range list {
		texts = append(texts, a.String())
	}
	return texts
}

// send delivers a mail. Its error never has the address from a row, which would reach logs and traces.
func (m *mailer) send(ctx context.Context, n *notice) error {
	err := m.sendToKnown(ctx, n)
	if err == nil || !isAddressTemplate(m.to) {
		return err
	}
	address, invalid := oneAddress(n.to)
	if invalid != nil {
		return err
	}
	// Servers change the case of an address.
	quoted := regexp.MustCompile("(?i)" + regexp.QuoteMeta(strings.ToValidUTF8(address.Address, "")))
	f := *asFailure(err)
	if text := f.Error(); quoted.MatchString(text) {
		f.err = errors.New(quoted.ReplaceAllLiteralString(text, "the row's address"))
	}
	return &f
}

// sendToKnown delivers a mail to all recipients that the server knows. If it refuses the address from a
// row, the failure is that row's.
func (m *mailer) sendToKnown(ctx context.Context, n *notice) error {
	all, err := m.recipientsOf(n)
	if err != nil {
		return err
	}
	refusal := m.sendTo(ctx, n, all)
	if refusal == nil {
		m.showUnknown()
	}
	refused, ok := errors.AsType[*mail.SendError](refusal)
	isFromRow := isAddressTemplate(m.to)
	if !ok || refused.Reason != mail.ErrSMTPRcptTo || refused.ErrorCode() < 500 && !isFromRow {
		return refusal
	}
	addresses := slices.Concat(all.to, all.cc)
	replies, err := m.askFor(ctx, addresses)
	if err != nil {
		return err
	}
	if isFromRow && replies[0] != nil {
		return m.explainRowAddress(replies[0], replies[1:])
	}
	var unknown []string
	for i, reply := range replies {
		switch {
		case reply == nil:
		case reply.Code < 500:
			return m.explain(reply, false)
		case !isPolicy(reply):
			unknown = append(unknown, addresses[i].Address)
		}
	}
	isUnknown := func(a *netmail.Address) bool { return slices.Contains(unknown, a.Address) }
	known := recipients{slices.DeleteFunc(all.to, isUnknown), slices.DeleteFunc(all.cc, isUnknown)}
	if len(known.to) == 0 || len(unknown) == 0 {
		return refusal
	}
	m.showUnknown(connectors.Finding{
		Code: connectors.CodeInvalidConfig, Fix: "Correct or remove these recipients.",
		Message: "The mail server refuses " + strings.Join(unknown, ", ") + ". The other recipients get the mails.",
	})
	return m.sendTo(ctx, n, known)
}

// The replies that concern the session, whatever the recipient is.
const replyClosing, replyNeedsLogin = 421, 530

// isPolicy reports whether a reply, which may be nil, refuses by a rule such as that of relaying. The
// address may then exist.
func isPolicy(reply *textproto.Error) bool {
	return reply != nil && (strings.HasPrefix(reply.Msg, "5.7.") || reply.Code == replyNeedsLogin)
}

// explainRowAddress judges the refusal of the address from a row. ofCopies has the replies for mail.cc.
func (m *mailer) explainRowAddress(reply *textproto.Error, ofCopies []*textproto.Error) error {
	f := asFailure(m.explain(reply, false))
	switch {
	case reply.Code == replyClosing || reply.Code == replyNeedsLogin:
	case reply.Code < 500: // an unknown domain and an outage look alike, and the next row tells them apart
		f.suspect = true
	case !isPolicy(reply):
		f = &failure{err: f.err, content: true}
	default: // servers also refuse a sender, or its quota, only at the recipient
		f.content = !f.sender && !f.often && !slices.ContainsFunc(ofCopies, isPolicy)
	}
	return f
}

// askFor returns the server's refusal of each address, or nil for one that it accepts. It sends nothing.
func (m *mailer) askFor(ctx context.Context, addresses []*netmail.Address) ([]*textproto.Error, error) {
	c, hangUp, err := m.newClient(ctx)
	if err != nil {
		return nil, err
	}
	defer func() { (*hangUp)() }()
	session, err := c.DialToSMTPClientWithContext(ctx)
	if err != nil {
		return nil, m.explain(err, true)
	}
	from, _ := netmail.ParseAddress(m.from) // sendTo has parsed it
	if err := session.Mail("<" + from.Address + ">"); err != nil {
		return nil, m.explain(err, false)
	}
	replies := make([]*textproto.Error, len(addresses))
	for i, a := range addresses {
		err := session.Rcpt("<" + a.Address + ">")
		replies[i], _ = errors.AsType[*textproto.Error](err)
		if err != nil && replies[i] == nil {
			return nil, m.explain(err, false)
		}
	}
	return replies, nil
}
