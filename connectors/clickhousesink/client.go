package clickhousesink

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/ClickHouse/ch-go/compress"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/webclient"
	"github.com/millrace/millrace/internal/network/httpclient"
)

// server is a task's ClickHouse client. It is safe for concurrent use.
type server interface {
	// query runs a statement and returns the rows of its answer, if it has any.
	query(ctx context.Context, q string) ([][]string, error)
	// insert runs an INSERT whose data is a block in Native format. token names the batch.
	insert(ctx context.Context, q, token string, block []byte) error
	// anyPartitions has further inserts go into any number of partitions; false: it can't.
	anyPartitions() bool
	close()
}

// client speaks to a server over HTTP.
type client struct {
	http           *http.Client
	url            string
	user, password string
	settings       url.Values
	compression    compress.Method
	// compressors has the *compress.Writer of earlier inserts, with their memory.
	compressors sync.Pool
	// lifted is set by anyPartitions.
	lifted atomic.Bool
	// version is 2508 for 25.8.
	version int
}

var compressions = map[string]compress.Method{"none": compress.None, "lz4": compress.LZ4, "zstd": compress.ZSTD}

// answerMax bounds what is read of an answer: those to a sink are small.
const answerMax = 16 << 20

var errLarge = fmt.Errorf("the server's response is larger than %d MB", answerMax>>20)

// connect logs in and learns the server's version.
func connect(ctx context.Context, v configdef.Values) (*client, error) {
	settings, err := parseSettings(v.String(keySettings))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", keySettings, err)
	}
	secure, err := webclient.TLS(v.String(webclient.SSLCA), v.String(webclient.SSLCert), v.String(webclient.SSLKey))
	if err != nil {
		return nil, err
	}
	u := url.URL{Scheme: "http", Host: hostPort(v), Path: "/"}
	if v.Bool(keySSL) {
		u.Scheme = "https"
	}
	c := &client{
		http: httpclient.New(0, httpclient.Options{TLS: secure}),
		url:  u.String(), user: v.String(keyUser), password: v.String(keyPassword), settings: settings,
		compression: compressions[v.String(keyCompression)],
	}
	c.settings.Set("database", v.String(keyDatabase))
	rows, err := c.query(ctx, "SELECT version()")
	if err != nil {
		c.close()
		return nil, err
	}
	if len(rows) == 1 {
		c.version = versionOf(rows[0][0])
	}
	if err := c.checkInsertsWait(ctx); err != nil {
		c.close()
		return nil, err
	}
	return c, nil
}

// versionOf makes 2508 of 25.8.1.1.
func versionOf(text string) int {
	major, rest, _ := strings.Cut(text, ".")
	minor, _, _ := strings.Cut(rest, ".")
	a, _ := strconv.Atoi(major)
	b, _ := strconv.Atoi(minor)
	return a*100 + b
}

// parseSettings reads name=value pairs with commas between them.
func parseSettings(text string) (url.Values, error) {
	out := url.Values{}
	for pair := range strings.SplitSeq(text, ",") {
		if pair = strings.TrimSpace(pair); pair == "" {
			continue
		}
		name, value, ok := strings.Cut(pair, "=")
		switch name = strings.TrimSpace(name); {
		case !ok || name == "":
			return nil, fmt.Errorf("%q is not of the form name=value", pair)
		case name == "async_insert", name == "wait_for_async_insert", name == "insert_deduplication_token", name == "database", name == "query":
			return nil, fmt.Errorf("%s cannot be set: the sink controls it, because a response must mean that the rows are stored", name)
		}
		out.Set(name, strings.TrimSpace(value))
	}
	return out, nil
}

func (c *client) close() { c.http.CloseIdleConnections() }

func (c *client) query(ctx context.Context, q string) ([][]string, error) {
	read := strings.HasPrefix(q, "SELECT") || strings.HasPrefix(q, "DESCRIBE")
	if read {
		q += " FORMAT JSONCompact"
	}
	b, err := c.send(ctx, c.querySettings(), []byte(q))
	if err != nil || !read {
		return nil, err
	}
	var answer struct{ Data [][]string }
	if err := json.Unmarshal(b, &answer); err != nil {
		return nil, fmt.Errorf("the response of %s is not from ClickHouse: %w", c.url, err)
	}
	return answer.Data, nil
}

func (c *client) insert(ctx context.Context, q, token string, block []byte) error {
	p := c.insertSettings()
	p.Set("query", q)
	if c.version >= 2202 {
		p.Set("insert_deduplication_token", token)
	} else {
		// Without tokens, rows that are equal by chance would be taken for a repetition, and lost.
		p.Set("insert_deduplicate", "0")
	}
	if c.compression == compress.None {
		_, err := c.send(ctx, p, block)
		return err
	}
	p.Set("decompress", "1")
	w, ok := c.compressors.Get().(*compress.Writer)
	if !ok {
		w = compress.NewWriter(compress.LevelZero, c.compression)
	}
	if err := w.Compress(block); err != nil {
		return fmt.Errorf("cannot compress the rows: %w", err)
	}
	_, err := c.send(ctx, p, w.Data)
	if err == nil { // a request that was given up may still read it
		c.compressors.Put(w)
	}
	return err
}

// post sends a request. The caller closes the response's body.
func (c *client) post(ctx context.Context, params url.Values, body []byte) (*http.Response, error) {
	q, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+"?"+params.Encode(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	q.SetBasicAuth(c.user, c.password)
	q.Header["Idempotency-Key"] = nil // not sent: it lets the transport go to another connection when an idle one turns out to be closed
	resp, err := c.http.Do(q)
	if err != nil {
		if ue, ok := errors.AsType[*url.Error](err); ok {
			err = ue.Err // the URL holds the statement
		}
		if errors.Is(err, http.ErrSchemeMismatch) {
			err = fmt.Errorf("the server at %s does not use TLS on this port", c.url)
			return nil, configdef.WithAdvice(err, configdef.Advice{
				Connector: ": set " + keySSL + "=false, or use its TLS port, usually 8443",
				Pipeline:  ": use clickhouse+http:// in the URL, or use its TLS port, usually 8443",
			})
		}
		return nil, connectors.Retriable(webclient.Unreachable("the server at "+c.url, err))
	}
	return resp, nil
}

func (c *client) send(ctx context.Context, params url.Values, body []byte) ([]byte, error) {
	resp, err := c.post(ctx, params, body)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	b, err := io.ReadAll(io.LimitReader(resp.Body, answerMax+1))
	if err != nil {
		return nil, connectors.Retriable(fmt.Errorf("the connection to %s broke during the response: %w", c.url, err))
	}
	if len(b) > answerMax {
		return nil, errLarge
	}
	if resp.StatusCode != http.StatusOK || exception.Match(b) { // an exception can come behind a status that was sent before it
		return nil, c.failure(resp, b)
	}
	return b, nil
}

var exception = regexp.MustCompile(`^\s*Code: (\d+)[.,]`)

// accessDenied is the server's exception for a missing privilege.
const accessDenied = 497

// unknownIdentifier is the exception for a query that names a missing column.
const unknownIdentifier = 47

// serverError is an exception of ClickHouse's.
type serverError struct {
	code int
	text string
}

func (e *serverError) Error() string { return e.text }

// failure makes an error of an answer: what it means, and whether it may pass.
func (c *client) failure(resp *http.Response, body []byte) error {
	text := strings.TrimSpace(string(body[:min(len(body), 2000)]))
	code, _ := strconv.Atoi(resp.Header.Get("X-ClickHouse-Exception-Code"))
	if m := exception.FindStringSubmatch(text); m != nil {
		code, _ = strconv.Atoi(m[1])
	}
	text = strings.TrimSuffix(text, ", e.what() = DB::Exception")
	if code == 0 {
		err := fmt.Errorf("%s responds with status %d: %.200s", c.url, resp.StatusCode, text)
		if resp.StatusCode >= 500 || resp.StatusCode == http.StatusTooManyRequests {
			return connectors.Retriable(err)
		}
		return configdef.WithAdvice(err, configdef.Advice{
			Connector: ": is this ClickHouse's HTTP port (8123, or 8443 with " + keySSL + "=true)?",
			Pipeline:  ": is this ClickHouse's HTTP port (8123, or 8443 with clickhouse+https://)?",
		})
	}
	se := &serverError{code, text}
	switch code {
	case 192, 193, 194, 516:
		err := configdef.WithAdvice(fmt.Errorf("the server refuses the login of user %q", c.user), configdef.Advice{
			Connector: ": check " + keyUser + " and " + keyPassword,
			Pipeline:  ": check the URL's user and password",
		})
		return fmt.Errorf("%w: %w", err, se)
	case 81:
		return fmt.Errorf("database %q does not exist: create it, or change %s: %w", c.settings.Get("database"),
			keyDatabase, se)
	case 291, 497:
		return fmt.Errorf("user %q lacks a privilege; run GRANT SELECT, INSERT, CREATE TABLE, DROP TABLE, ALTER ON `%s`.* TO the user: %w", c.user, c.settings.Get("database"), se)
	}
	if tooManyPartitions(se) {
		return se
	}
	if passing[code] || resp.StatusCode == http.StatusBadGateway || resp.StatusCode == http.StatusServiceUnavailable || resp.StatusCode == http.StatusGatewayTimeout {
		return connectors.Retriable(se)
	}
	return se
}

// passing are the exceptions that may go away by themselves: limits of memory, parts and queries, time-outs, replicas and Keeper that are away, a
// server that ends.
var passing = map[int]bool{
	24: true, 74: true, 75: true, 76: true, 159: true, 160: true, 198: true, 202: true, 203: true, 209: true, 210: true, 225: true, 236: true, 241: true, 242: true, 243: true,
	252: true, 254: true, 279: true, 285: true, 286: true, 289: true, 290: true, 305: true, 319: true, 341: true, 364: true, 394: true, 425: true, 439: true, 473: true, 499: true,
	517: true, 529: true, 571: true, 645: true, 694: true, 745: true, 999: true,
}

// tooManyPartitions reports an insert into more partitions than the server takes at once. It has the number of an
// exception that passes: too many parts, which are merged in time.
func tooManyPartitions(err error) bool {
	se, ok := errors.AsType[*serverError](err)
	return ok && se.code == 252 && strings.Contains(se.text, "partitions for single INSERT")
}

// partitionsMax is the setting that bounds the partitions of an insert.
const partitionsMax = "max_partitions_per_insert_block"

// anyPartitions lifts the server's bound for the inserts to come; false: the user has set one. Several smaller inserts
// would only make more parts.
func (c *client) anyPartitions() bool {
	return !c.settings.Has(partitionsMax) && !c.lifted.Swap(true)
}

// hasCode reports whether err is one of these exceptions.
func hasCode(err error, codes ...int) bool {
	se, ok := errors.AsType[*serverError](err)
	return ok && slices.Contains(codes, se.code)
}

var escapes = strings.NewReplacer(`\`, `\\`, "`", "\\`")

// quote quotes a name.
func quote(name string) string { return "`" + escapes.Replace(name) + "`" }

// literal quotes text.
func literal(text string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, "'", `\'`).Replace(text) + "'"
}
