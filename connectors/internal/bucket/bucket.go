// Package bucket is what connectors share that keep files in S3 or a store that speaks its protocol: the keys, the client, and which errors pass.
package bucket

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/internal/network/httpclient"
)

// The keys, in the words of Confluent's connectors for S3.
const (
	URL       = "store.url"
	Region    = "s3.region"
	AccessKey = "aws.access.key.id"
	SecretKey = "aws.secret.access.key"
	PathStyle = "s3.path.style.access.enabled"
)

// Scheme is how a path in a bucket begins.
const Scheme = "s3://"

// RowEffects declares which of Keys invalidate copied rows.
var RowEffects = configdef.RowEffects{
	Change: []string{URL},
	Stay:   []string{Region, AccessKey, SecretKey, PathStyle},
}

// Keys declares them.
func Keys() []configdef.Key {
	const group = "S3"
	return []configdef.Key{
		{
			Name: URL, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: group, Width: configdef.WidthLong, Example: "https://minio.example:9000", Check: checkURL,
			Doc: "URL of a store with S3's protocol: MinIO, Ceph, Alibaba Cloud OSS, Google Cloud Storage, … Empty: Amazon S3.",
		},
		{Name: Region, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: group, Example: "eu-central-1", Doc: "The bucket's region. Empty: the connector asks the store for it."},
		{
			Name: AccessKey, Type: configdef.String, Default: "", Importance: configdef.Medium, Group: group,
			Doc: "Access key id. Empty: the connector finds credentials as AWS's own tools do: in the worker's environment, in ~/.aws/credentials, or by the machine's role.",
		},
		{Name: SecretKey, Type: configdef.Password, Default: "", Importance: configdef.Medium, Group: group, DependsOn: []string{AccessKey}, Doc: "Secret access key."},
		{
			Name: PathStyle, Type: configdef.Boolean, NoDefault: true, Importance: configdef.Low, Group: group,
			DependsOn: []string{URL},
			Doc:       "Whether requests have the bucket's name in their path (true) or in their host (false). Not set: in the host for Amazon, Google, Alibaba, Huawei, Tencent and Volcengine, else in the path.",
		},
	}
}

// hostStyle are the domains of stores that want the bucket's name in the host, beside those that the client knows.
var hostStyle = []string{
	".myqcloud.com", ".tencentcos.cn", ".myhuaweicloud.com", ".myhuaweicloud.eu", ".volces.com", ".ivolces.com",
}

// lookup says where a request has the bucket's name.
func lookup(v configdef.Values, host string) minio.BucketLookupType {
	if u, err := url.Parse("//" + host); err == nil {
		host = u.Hostname()
	}
	switch {
	case v.IsSet(PathStyle) && v.Bool(PathStyle):
		return minio.BucketLookupPath
	case v.IsSet(PathStyle), slices.ContainsFunc(hostStyle, func(end string) bool { return strings.HasSuffix(host, end) }):
		return minio.BucketLookupDNS
	}
	return minio.BucketLookupAuto
}

func checkURL(text string) error {
	if text == "" || strings.Contains(text, "${") {
		return nil
	}
	u, err := url.Parse(text)
	if err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" || strings.Trim(u.Path, "/") != "" {
		return errors.New("the URL must be https://host:port or http://host:port, without a path")
	}
	return nil
}

// Check judges keys that need each other.
func Check(v configdef.Values) []configdef.Problem {
	if v.OK(AccessKey) && v.OK(SecretKey) && (v.String(AccessKey) == "") != (v.String(SecretKey) == "") {
		return []configdef.Problem{configdef.Problem{Key: SecretKey}.
			WithMessage("%s and %s must be set together.", configdef.Ref(AccessKey), configdef.Ref(SecretKey))}
	}
	return nil
}

// Bucket is a bucket, and a place in it.
type Bucket struct {
	*minio.Core
	Name, Prefix string
	transport    *http.Transport
}

// Split takes s3://bucket/prefix apart.
func Split(location string) (name, prefix string) {
	name, prefix, _ = strings.Cut(strings.TrimPrefix(location, Scheme), "/")
	if prefix = strings.Trim(prefix, "/"); prefix != "" {
		prefix += "/"
	}
	return name, prefix
}

// Open makes a client. It does no I/O.
func Open(v configdef.Values, location string) (*Bucket, error) {
	b := &Bucket{}
	b.Name, b.Prefix = Split(location)
	host, secure := "s3.amazonaws.com", true
	if text := v.String(URL); text != "" {
		u, err := url.Parse(text)
		if err != nil {
			return nil, configdef.Errorf("%s: %w", configdef.Ref(URL), err)
		}
		host, secure = u.Host, u.Scheme == "https"
	}
	style := lookup(v, host)
	if bare, ok := strings.CutPrefix(host, b.Name+"."); ok && style != minio.BucketLookupPath {
		host, style = bare, minio.BucketLookupDNS // the address is the bucket's own, as consoles show it
	}
	b.transport = httpclient.Transport(httpclient.Options{HeaderTimeout: time.Minute})
	b.transport.DisableCompression = true // an object with Content-Encoding: gzip must arrive as it is stored
	b.transport.ForceAttemptHTTP2 = false // parallel transfers are faster on their own connections
	login := credentials.NewStaticV4(v.String(AccessKey), v.String(SecretKey), "")
	if v.String(AccessKey) == "" {
		login = credentials.NewChainCredentials([]credentials.Provider{
			&credentials.EnvAWS{}, &credentials.FileAWSCredentials{}, &credentials.IAM{Client: &http.Client{Transport: b.transport}},
		})
	}
	var err error
	// The worker tries again, not the client: it also tells so.
	b.Core, err = minio.NewCore(host, &minio.Options{
		Creds: login, Secure: secure, Region: v.String(Region), BucketLookup: style, Transport: b.transport, MaxRetries: 1,
	})
	return b, err
}

// Close lets go of the connections.
func (b *Bucket) Close() {
	if b != nil && b.transport != nil {
		b.transport.CloseIdleConnections()
	}
}

// Look checks that the bucket exists, and that the login may list the prefix. HeadBucket would fail
// for a login whose policy has a condition on s3:prefix.
func (b *Bucket) Look(ctx context.Context) error {
	_, err := b.firstKey(ctx, b.Prefix)
	if Is(err, minio.NoSuchBucket) {
		return configdef.Errorf("bucket %q does not exist, or the login of %s has no access to it", b.Name,
			configdef.Ref(AccessKey))
	}
	return Explain(err)
}

// firstKey returns the first key that begins with prefix, or "" if there is none.
func (b *Bucket) firstKey(ctx context.Context, prefix string) (string, error) {
	options := minio.ListObjectsOptions{Prefix: prefix, Recursive: true, MaxKeys: 1}
	for object := range b.Client.ListObjectsIter(ctx, b.Name, options) {
		return object.Key, object.Err
	}
	return "", ctx.Err()
}

// IsMissing reports whether a read of key has failed because the object does not exist. A store may
// answer such a read with 403 if the login cannot list the whole bucket, so a listing decides then.
func (b *Bucket) IsMissing(ctx context.Context, key string, err error) bool {
	if !Is(err, minio.AccessDenied) {
		return Is(err, minio.NoSuchKey)
	}
	first, err := b.firstKey(ctx, key)
	return err == nil && first != key
}

// Problem is what is wrong with a config when err came of its bucket: the address, if nobody answers there, else the key with the location.
func Problem(v configdef.Values, location string, err error) []configdef.Problem {
	key := location
	if v.String(URL) != "" && minio.ToErrorResponse(err).StatusCode == 0 && connectors.IsRetriable(err) {
		key = URL
	}
	return []configdef.Problem{configdef.InvalidBecause(key, v.String(key), err)}
}

// Explain marks what may pass by itself, and says what to do where the server's words do not.
func Explain(err error) error {
	if err == nil || connectors.IsRetriable(err) || errors.Is(err, context.Canceled) {
		return err
	}
	r := minio.ToErrorResponse(err)
	switch {
	case r.StatusCode == 0 && r.Code == "", r.StatusCode >= 500 && r.StatusCode != http.StatusNotImplemented, r.StatusCode == http.StatusTooManyRequests, r.StatusCode == http.StatusRequestTimeout,
		r.Code == "SlowDown", r.Code == "RequestTimeout", r.Code == "OperationAborted", r.Code == "ConditionalRequestConflict":
		return connectors.Retriable(err)
	case r.StatusCode == http.StatusForbidden:
		return configdef.Errorf("%w (check %s, and that the login may list, read, write and delete here)", err,
			configdef.Ref(AccessKey))
	}
	return err
}

// Is reports whether err is an answer of the server with one of these codes.
func Is(err error, codes ...string) bool {
	if err == nil {
		return false
	}
	return slices.Contains(codes, minio.ToErrorResponse(err).Code)
}
