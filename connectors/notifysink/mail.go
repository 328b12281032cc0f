package notifysink

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	netmail "net/mail"
	"net/textproto"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/wneessen/go-mail"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
)

// mailer hands messages to a mail server, each over a connection of its own.
type mailer struct {
	host, security     string
	port               int
	user, password     string
	from, to, cc       string
	html               bool
	secure             *tls.Config
	connectIn, answers time.Duration
	// showUnknown replaces the findings on recipients that the server refuses.
	showUnknown func(...connectors.Finding)
}

func newMail(v configdef.Values) (*mailer, error) {
	secure, err := webclient.TLS(v.String(webclient.SSLCA), v.String(webclient.SSLCert), v.String(webclient.SSLKey))
	if err != nil {
		return nil, &failure{err: err}
	}
	m := &mailer{
		host: v.String(SMTPHost), port: int(v.Int(SMTPPort)), security: v.String(SMTPSecurity), user: v.String(webclient.User), password: v.String(webclient.Password),
		from: v.String(MailFrom), to: v.String(MailTo), cc: v.String(MailCc), html: v.String(Format) == "html", secure: secure,
		connectIn: v.Duration(webclient.ConnectTimeout), answers: v.Duration(webclient.RequestTimeout),
		showUnknown: func(...connectors.Finding) {},
	}
	if m.port == 0 {
		m.port = map[string]int{"starttls": 587, "tls": 465, "none": 25}[m.security]
	}
	m.secure.ServerName = m.host
	return m, nil
}

// mailQuota is the sending limit that a provider documents for one mailbox.
type mailQuota struct {
	// perMinute is 0 if the provider has no such limit.
	perMinute, perDay int
	// countsRecipients is true if perDay counts each recipient of a mail.
	countsRecipients bool
}

// mailQuotas has the quotas by SMTP host. Gmail's is that of Google Workspace.
var mailQuotas = map[string]mailQuota{
	"smtp.office365.com": {perMinute: 30, perDay: 10_000, countsRecipients: true},
	"smtp.gmail.com":     {perDay: 2_000},
}

// limits returns the rates that keep to the provider's quota, or nil for an unknown server. The day's
// quota is spread over short periods, so that a bulk update cannot silence the rest of the day.
func (m *mailer) limits() []limit {
	const period = 10 * time.Minute
	quota, ok := mailQuotas[strings.ToLower(m.host)]
	if !ok {
		return nil
	}
	mails := quota.perDay / int(24*time.Hour/period)
	if quota.countsRecipients {
		to, _ := netmail.ParseAddressList(m.to) // the spec has checked both
		cc, _ := netmail.ParseAddressList(m.cc)
		mails /= max(1, len(to)) + len(cc)
	}
	limits := []limit{{max(1, mails), period}}
	if quota.perMinute > 0 {
		limits = append(limits, limit{quota.perMinute, time.Minute})
	}
	return limits
}

// newClient returns a client whose connection is cut when ctx ends. Its dial sets hangUp.
func (m *mailer) newClient(ctx context.Context) (c *mail.Client, hangUp *func(), err error) {
	hangUp = new(func() {})
	options := []mail.Option{
		mail.WithPort(m.port), mail.WithTimeout(m.answers), mail.WithTLSConfig(m.secure), mail.WithoutNoop(), mail.WithoutRset(),
		mail.WithDialContextFunc(func(dialing context.Context, network, addr string) (net.Conn, error) {
			d := net.Dialer{Timeout: m.connectIn}
			conn, err := d.DialContext(dialing, network, addr)
			if err != nil {
				return nil, err
			}
			undo := context.AfterFunc(ctx, func() { _ = conn.Close() }) // dialing ends with the login
			*hangUp = func() { undo(); _ = conn.Close() }
			if m.security != "tls" {
				return conn, nil
			}
			secure := tls.Client(conn, m.secure)
			return secure, secure.HandshakeContext(dialing)
		}),
	}
	switch m.security {
	case "starttls":
		options = append(options, mail.WithTLSPolicy(mail.TLSMandatory))
	case "tls": // it is there already
		options = append(options, mail.WithTLSPolicy(mail.TLSOpportunistic))
	case "none":
		options = append(options, mail.WithTLSPolicy(mail.NoTLS))
	}
	if m.user != "" {
		options = append(options, mail.WithSMTPAuth(mail.SMTPAuthAutoDiscover), mail.WithUsername(m.user), mail.WithPassword(m.password))
	}
	if c, err = mail.NewClient(m.host, options...); err != nil {
		return nil, nil, &failure{err: err}
	}
	return c, hangUp, nil
}

// dial logs in.
func (m *mailer) dial(ctx context.Context) (*mail.Client, func(), error) {
	c, hangUp, err := m.newClient(ctx)
	if err != nil {
		return nil, nil, err
	}
	if err := c.DialWithContext(ctx); err != nil {
		(*hangUp)()
		return nil, nil, m.explain(err, true)
	}
	return c, *hangUp, nil
}

// check logs in and out.
func (m *mailer) check(ctx context.Context) error {
	c, hangUp, err := m.dial(ctx)
	if err != nil {
		return err
	}
	defer hangUp()
	_ = c.Close() // it says goodbye
	return nil
}

func (m *mailer) sendTo(ctx context.Context, n *notice, r recipients) error {
	msg := mail.NewMsg()
	err := errors.Join(msg.From(m.from), msg.To(addressTexts(r.to)...))
	if len(r.cc) > 0 {
		err = errors.Join(err, msg.Cc(addressTexts(r.cc)...))
	}
	if err != nil {
		return &failure{err: err}
	}
	msg.Subject(n.title)
	msg.SetDate()
	// The same message has the same id: many mailboxes show it once, should it come twice.
	domain := "millrace"
	if a, err := netmail.ParseAddress(m.from); err == nil {
		domain = a.Address[strings.LastIndexByte(a.Address, '@')+1:]
	}
	msg.SetMessageIDWithValue(n.id + "@" + domain)
	msg.SetGenHeader("Auto-Submitted", "auto-generated") // nobody's out-of-office answers it (RFC 3834)
	kind := mail.TypeTextPlain
	if m.html {
		kind = mail.TypeTextHTML
	}
	msg.SetBodyString(kind, n.text)
	c, hangUp, err := m.dial(ctx)
	if err != nil {
		return err
	}
	defer hangUp()
	if err := c.Send(msg); err != nil {
		return m.explain(err, false)
	}
	_ = c.Close() // the server has taken it: whatever follows changes nothing
	return nil
}

// Relays look at the sender only when they have the whole message, and refuse it with the codes of
// a bad text. So their words tell the two apart: those of Amazon SES, SendGrid, SMTP2GO, Microsoft
// 365 and Gmail.
var (
	senderRefused = regexp.MustCompile(`(?i)not verified|verified sender|not authori[sz]ed|sendasdenied|` +
		`not allowed to send|(sending|account) (is |has been )?(suspended|paused|disabled)|unauthenticated`)
	tooMuchSent = regexp.MustCompile(`(?i)(daily|sending|send) .*(quota|limit|rate)`)
)

// enhancedStatus finds the status code of RFC 3463 behind a reply's code.
var enhancedStatus = regexp.MustCompile(`\b5\d\d "?(5\.\d{1,3}\.\d{1,3})\b`)

// exceedsQuota reports whether a refusal has the status of a full mailbox or of Gmail's daily limit.
// Exchange uses 5.2.0 for many lasting faults too, and tells them apart only by its exception's name.
func exceedsQuota(err error) bool {
	found := enhancedStatus.FindStringSubmatch(err.Error())
	if found == nil {
		return false
	}
	isExchangeQuota := found[1] == "5.2.0" && strings.Contains(err.Error(), "QuotaExceededException")
	return isExchangeQuota || found[1] == "5.2.2" || found[1] == "5.4.5"
}

// explain judges an error by the server's own code: 4xx pass, and 5xx blame the login, the addresses or the message.
func (m *mailer) explain(err error, login bool) error {
	at := net.JoinHostPort(m.host, strconv.Itoa(m.port))
	f := &failure{err: fmt.Errorf("mail server %s: %w", at, err)}
	code := 0
	if refused, ok := errors.AsType[*textproto.Error](err); ok {
		code = refused.Code
	}
	if refused, ok := errors.AsType[*mail.SendError](err); ok {
		code = refused.ErrorCode()
		f.content = code >= 500 && (refused.Reason == mail.ErrSMTPData || refused.Reason == mail.ErrSMTPDataClose || refused.Reason == mail.ErrWriteContent)
		f.suspect = code < 500 && refused.Reason == mail.ErrSMTPDataClose
	}
	var cert *tls.CertificateVerificationError
	var record tls.RecordHeaderError
	switch {
	case code >= 500 && login:
		f.login = code == 530 || code == 534 || code == 535 || code == 538
		if f.login {
			f.err = configdef.Errorf("%w; check %s and %s", f.err, configdef.Ref(webclient.User),
				configdef.Ref(webclient.Password))
		}
	case code >= 500 && senderRefused.MatchString(err.Error()):
		f.content, f.sender = false, true
		f.err = configdef.Errorf("%w; the server does not accept mail from this sender: check %s, and the account at "+
			"its provider", f.err, configdef.Ref(MailFrom))
	case f.content && exceedsQuota(err), code >= 500 && tooMuchSent.MatchString(err.Error()):
		f.content, f.passing, f.often = false, true, true
	case code >= 500:
	case errors.As(err, &record):
		f.err = configdef.Errorf("%w; this port does not use TLS from the start, which %s requires: use port 465, or "+
			"starttls", f.err, configdef.Ref(SMTPSecurity+"=tls"))
	case errors.As(err, &cert):
		f.err = configdef.Errorf("%w; set %s to the file of the certificate authority", f.err,
			configdef.Ref(webclient.SSLCA))
	case code == 0 && (strings.Contains(err.Error(), "does not support") || errors.Is(err, mail.ErrNoSupportedAuthDiscovered)):
		f.err = configdef.Errorf("%w; check the user. To send without encryption and login, set %s", f.err,
			configdef.Ref(SMTPSecurity+"=none"))
	default:
		f.passing = true
	}
	return f
}
