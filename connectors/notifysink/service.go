package notifysink

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
)

// notice is a message as it is sent.
type notice struct {
	id          string // the same whenever the same events are told of
	title, text string
	body        string // webhook.body
	to          string // the result of a template in mail.to
	traceparent string // of the first traced event, or empty
}

// sender hands a notice over. Its errors are failures.
type sender interface {
	send(ctx context.Context, n *notice) error
	check(ctx context.Context) error
}

// failure is why a notice was not taken. Without any of the flags somebody has to act.
type failure struct {
	err     error
	passing bool // it may be taken later
	content bool // it is the text that is refused
	suspect bool // a mail server has deferred the text, or the address from a row
	sender  bool // a mail server refuses the sender
	login   bool
	often   bool                // messages came too often
	resp    *webclient.Response // says when to come back; nil: nothing does
}

// Error says why.
func (f *failure) Error() string { return f.err.Error() }

// Unwrap returns the cause.
func (f *failure) Unwrap() error { return f.err }

// limit is so many messages within a time.
type limit struct {
	n   int
	per time.Duration
}

// service is what differs between those that take a message as an HTTP request.
type service struct {
	limits []limit
	// most is how long a text may be, in bytes, and a markdown one where that differs.
	most, mostMarkdown int
	request            func(w *web, n *notice, now time.Time) (at string, body any)
	// Where an answer of status 200 says by a number what came of it: codes that blame the text. Others that say "too often" or "busy" pass.
	refusals []int
}

// services by channel. Limits and codes are those of the services' own documentation.
var services = map[string]*service{
	"dingtalk": {
		limits: []limit{{20, time.Minute}}, most: 20_000, request: dingtalk,
		refusals: []int{40035, 430101, 430102, 430103, 430104, 460101},
	},
	"feishu": {limits: []limit{{5, time.Second}, {100, time.Minute}}, most: 18_000, request: feishu, refusals: []int{9499, 11246}},
	"wecom":  {limits: []limit{{20, time.Minute}}, most: 2048, mostMarkdown: 4096 - len("****"), request: wecom, refusals: []int{40058, 44004}},
	"slack":  {limits: []limit{{1, time.Second}}, most: 39_000, request: slack},
	"teams":  {limits: []limit{{4, time.Second}}, most: 20_000, request: teams},
	"webhook": {most: maxText, request: func(w *web, n *notice, _ time.Time) (string, any) {
		return w.url, json.RawMessage(n.body)
	}},
}

type object = map[string]any

// dingtalk signs by parameters of the address.
func dingtalk(w *web, n *notice, now time.Time) (string, any) {
	at := w.url
	if w.secret != "" {
		ts := strconv.FormatInt(now.UnixMilli(), 10)
		q := url.Values{"timestamp": {ts}, "sign": {signature(w.secret, ts+"\n"+w.secret)}}
		glue := "?"
		if strings.Contains(at, "?") {
			glue = "&"
		}
		at += glue + q.Encode()
	}
	call := object{"atMobiles": w.mention.phones, "atUserIds": w.mention.users, "isAtAll": w.mention.all}
	if w.markdown {
		return at, object{
			"msgtype":  "markdown",
			"markdown": object{"title": cmp.Or(n.title, "…"), "text": n.text + w.names()},
			"at":       call,
		}
	}
	return at, object{"msgtype": "text", "text": object{"content": n.plain() + w.names()}, "at": call}
}

// feishu signs nothing, by a key that the time is in.
func feishu(w *web, n *notice, now time.Time) (string, any) {
	body := object{"msg_type": "text", "content": object{"text": n.plain()}}
	if w.markdown {
		card := object{"elements": []object{{"tag": "markdown", "content": n.text}}}
		if n.title != "" {
			card["header"] = object{"title": object{"tag": "plain_text", "content": n.title}}
		}
		body = object{"msg_type": "interactive", "card": card}
	}
	if w.secret != "" {
		ts := strconv.FormatInt(now.Unix(), 10)
		body["timestamp"], body["sign"] = ts, signature(ts+"\n"+w.secret, "")
	}
	return w.url, body
}

func wecom(w *web, n *notice, _ time.Time) (string, any) {
	if w.markdown {
		text := n.text
		if n.title != "" {
			text = "**" + n.title + "**\n" + text
		}
		return w.url, object{"msgtype": "markdown", "markdown": object{"content": text + w.names()}}
	}
	phones := w.mention.phones
	if w.mention.all {
		phones = append(slices.Clone(phones), "@all")
	}
	return w.url, object{
		"msgtype": "text",
		"text":    object{"content": n.plain(), "mentioned_list": w.mention.users, "mentioned_mobile_list": phones},
	}
}

// slackText keeps what a row holds from being read as a link or a call.
var slackText = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;")

func slack(w *web, n *notice, _ time.Time) (string, any) {
	if w.markdown {
		text := n.text
		if n.title != "" {
			text = "*" + slackText.Replace(n.title) + "*\n" + text
		}
		return w.url, object{"text": text}
	}
	return w.url, object{"text": slackText.Replace(n.plain()), "mrkdwn": false}
}

func teams(w *web, n *notice, _ time.Time) (string, any) {
	block := func(text string, more object) object {
		more["type"], more["wrap"], more["text"] = "TextBlock", true, strings.ReplaceAll(text, "\n", "\n\n")
		return more
	}
	var body []object
	if n.title != "" {
		body = append(body, block(n.title, object{"weight": "bolder", "size": "medium"}))
	}
	card := object{"$schema": "http://adaptivecards.io/schemas/adaptive-card.json", "type": "AdaptiveCard", "version": "1.4", "body": append(body, block(n.text, object{}))}
	return w.url, object{"type": "message", "attachments": []object{{"contentType": "application/vnd.microsoft.card.adaptive", "contentUrl": nil, "content": card}}}
}

// plain is title and text in one.
func (n *notice) plain() string {
	if n.title == "" {
		return n.text
	}
	return n.title + "\n" + n.text
}

// signature is the HMAC-SHA256 in base64, as DingTalk and Feishu have it.
func signature(key, text string) string {
	m := hmac.New(sha256.New, []byte(key))
	m.Write([]byte(text))
	return base64.StdEncoding.EncodeToString(m.Sum(nil))
}

// web sends to a service.
type web struct {
	*service
	name, url, secret string
	markdown          bool
	mention           mention
	success           *regexp.Regexp
	client            *webclient.Client
}

func newWeb(v configdef.Values, client *webclient.Client) *web {
	w := &web{
		service: services[v.String(Channel)], name: v.String(Channel), url: v.String(webclient.URL), secret: v.String(Secret), markdown: v.String(Format) == "markdown",
		mention: mentionOf(v.List(Mention)), client: client,
	}
	if text := v.String(Success); text != "" {
		w.success = regexp.MustCompile(text) // it was checked
	}
	return w
}

func (w *web) check(ctx context.Context) error {
	if err := w.client.Login(ctx); err != nil {
		return &failure{err: err, passing: w.client.Passing(nil, err)}
	}
	return nil
}

func (w *web) send(ctx context.Context, n *notice) error {
	at, content := w.request(w, n, time.Now())
	body, ok := content.(json.RawMessage)
	if !ok {
		var b bytes.Buffer
		e := json.NewEncoder(&b)
		e.SetEscapeHTML(false)
		if err := e.Encode(content); err != nil {
			return &failure{err: err, content: true}
		}
		body = b.Bytes()
	}
	h := http.Header{}
	h.Set("Content-Type", "application/json; charset=utf-8")
	q := webclient.Request{Method: http.MethodPost, URL: at, Header: h, Body: body}
	if w.name == "webhook" {
		h.Set("Idempotency-Key", n.id)
		if n.traceparent != "" {
			h.Set("Traceparent", n.traceparent)
		}
		if w.secret != "" {
			q.Sign = func(h http.Header, body []byte) {
				ts := strconv.FormatInt(time.Now().Unix(), 10)
				h.Set("X-Millrace-Timestamp", ts)
				h.Set("X-Millrace-Signature", webclient.Signature(w.secret, ts, body))
			}
		}
	}
	resp, err := w.client.Do(ctx, q)
	if err != nil {
		return &failure{err: err, passing: w.client.Passing(nil, err)}
	}
	if err := resp.Error(webclient.Host(at)); err != nil {
		passing := w.client.Passing(resp, nil)
		return &failure{err: fmt.Errorf("%s: %w", w.name, err), passing: passing, often: resp.Status == http.StatusTooManyRequests && resp.Header.Get("Retry-After") == "", content: !passing && webclient.RefusesContent(resp.Status), resp: resp}
	}
	return w.judge(resp)
}

// again are the words for "come again later" in the services' answers.
var again = regexp.MustCompile(`(?i)too many|too fast|too often|frequen|freq |limit exceeded|busy|HTTP error 429`)

// judge reads an answer of status 200, in which the services say what came of the message.
func (w *web) judge(resp *webclient.Response) error {
	refused := func(what string, code int) error {
		often := again.MatchString(what)
		passing := often || code == -1
		return &failure{err: fmt.Errorf("%s refuses the message: %s", w.name, what), passing: passing, often: often, content: !passing && slices.Contains(w.refusals, code), resp: resp}
	}
	text := strings.Join(strings.Fields(string(resp.Body[:min(len(resp.Body), 500)])), " ")
	switch w.name {
	case "dingtalk", "wecom", "feishu":
		var a struct {
			ErrCode, Code *int
			ErrMsg, Msg   string
		}
		if err := json.Unmarshal(resp.Body, &a); err != nil || a.ErrCode == nil && a.Code == nil {
			return &failure{err: fmt.Errorf("the response of %s is not in the service's format: %s", w.name, text)}
		}
		code := cmp.Or(a.ErrCode, a.Code)
		if *code == 0 {
			return nil
		}
		return refused(fmt.Sprintf("%d %s", *code, cmp.Or(a.ErrMsg, a.Msg)), *code)
	case "teams":
		if strings.Contains(text, "error") {
			return refused(text, 0)
		}
	case "webhook":
		if w.success != nil && !w.success.Match(resp.Body) {
			return refused(fmt.Sprintf("the response does not match %s: %s", Success, text), 0)
		}
	}
	return nil
}

// asFailure is err as one.
func asFailure(err error) *failure {
	if f, ok := errors.AsType[*failure](err); ok {
		return f
	}
	return &failure{err: err}
}
