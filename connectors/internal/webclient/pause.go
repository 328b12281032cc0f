package webclient

import (
	"cmp"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// rateLimit are the words of those who say 403 when there were too many requests: GitHub, Google
// ("rateLimitExceeded") and Salesforce ("REQUEST_LIMIT_EXCEEDED").
var rateLimit = regexp.MustCompile(`(?i)rate ?limit|request_limit_exceeded`)

// limited reports whether an answer is 403 for too many requests, which pass by themselves, not for
// a lack of rights.
func (r *Response) limited() bool {
	return r.Status == http.StatusForbidden &&
		(r.Header.Get("Retry-After") != "" || spent(r.Header) || rateLimit.Match(r.Body[:min(len(r.Body), 4096)]))
}

// spent reports whether the headers say that no request is left.
func spent(h http.Header) bool {
	return cmp.Or(h.Get("X-RateLimit-Remaining"), h.Get("X-Rate-Limit-Remaining"), h.Get("RateLimit-Remaining")) == "0"
}

// Pause is how long to wait before repetition n, from 0 on. resp is the last answer; nil: there was
// none.
func (c *Client) Pause(n int, resp *Response) time.Duration {
	d := c.retry.Jittered(n)
	if resp == nil {
		return d
	}
	asked := retryAfter(resp.Header.Get("Retry-After"))
	if asked == 0 && (resp.limited() || resp.Status == http.StatusTooManyRequests) && spent(resp.Header) {
		asked = reset(
			cmp.Or(
				resp.Header.Get("X-RateLimit-Reset"),
				resp.Header.Get("X-Rate-Limit-Reset"),
				resp.Header.Get("RateLimit-Reset"),
			),
			time.Now(),
		)
	}
	return max(d, min(asked, c.WaitMax))
}

// retryAfter reads seconds or a date; 0: neither.
func retryAfter(text string) time.Duration {
	if n, err := strconv.Atoi(strings.TrimSpace(text)); err == nil {
		return time.Duration(min(max(n, 0), 1<<30)) * time.Second
	}
	if at, err := http.ParseTime(text); err == nil {
		return max(time.Until(at), 0)
	}
	return 0
}

// reset reads when there will be requests again: some say the second since 1970, as GitHub, and
// some in how many seconds. 0: neither.
func reset(text string, now time.Time) time.Duration {
	n, err := strconv.ParseFloat(strings.TrimSpace(text), 64)
	switch {
	case err != nil || n < 0 || n > 1e11:
		return 0
	case n < 1e9:
		return time.Duration(n * float64(time.Second))
	}
	return max(time.Unix(int64(n)+1, 0).Sub(now), 0)
}
