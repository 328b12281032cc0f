package notifysink

import (
	"context"
	"errors"
	netmail "net/mail"
	"net/textproto"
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

// send delivers a mail to all recipients that the server knows. If it does not know the address from a
// row, that row is rejected.
func (m *mailer) send(ctx context.Context, n *notice) error {
	all, err := m.recipientsOf(n)
	if err != nil {
		return err
	}
	refusal := m.sendTo(ctx, n, all)
	if refusal == nil {
		m.showUnknown()
	}
	refused, ok := errors.AsType[*mail.SendError](refusal)
	if !ok || refused.Reason != mail.ErrSMTPRcptTo || refused.ErrorCode() < 500 {
		return refusal
	}
	unknown, err := m.findUnknown(ctx, slices.Concat(all.to, all.cc))
	if err != nil {
		return err
	}
	isUnknown := func(a *netmail.Address) bool { return slices.Contains(unknown, a.Address) }
	known := recipients{slices.DeleteFunc(all.to, isUnknown), slices.DeleteFunc(all.cc, isUnknown)}
	switch {
	case len(known.to) == 0 && isAddressTemplate(m.to):
		return &failure{err: asFailure(refusal).err, content: true}
	case len(known.to) == 0 || len(unknown) == 0:
		return refusal
	}
	m.showUnknown(connectors.Finding{
		Code: connectors.CodeInvalidConfig, Fix: "Correct or remove these recipients.",
		Message: "The mail server refuses " + strings.Join(unknown, ", ") + ". The other recipients get the mails.",
	})
	return m.sendTo(ctx, n, known)
}

// findUnknown asks the server for each address, and sends nothing. A refusal by policy, such as that
// of relaying, says nothing about the address.
func (m *mailer) findUnknown(ctx context.Context, addresses []*netmail.Address) (unknown []string, _ error) {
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
	for _, a := range addresses {
		err := session.Rcpt("<" + a.Address + ">")
		reply, isReply := errors.AsType[*textproto.Error](err)
		switch {
		case err == nil:
		case !isReply || reply.Code < 500:
			return nil, m.explain(err, false)
		case !strings.HasPrefix(reply.Msg, "5.7.") && reply.Code != 530:
			unknown = append(unknown, a.Address)
		}
	}
	return unknown, nil
}
