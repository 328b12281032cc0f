package lake

import (
	"context"
	"fmt"
	"maps"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/apache/iceberg-go/io"
	"github.com/apache/iceberg-go/io/gocloud/blobfs"
	_ "github.com/apache/iceberg-go/io/gocloud/s3" // registers s3, s3a and s3n
)

// pathStyle is Java's property for the opposite of io.S3ForceVirtualAddressing.
const pathStyle = "s3.path-style-access"

// hostStyle has the domains of stores that want the bucket's name in the host. They are those of
// connectors/internal/bucket, whose client this program does not link.
var hostStyle = []string{
	".amazonaws.com", ".amazonaws.com.cn", ".googleapis.com", ".aliyuncs.com", ".myqcloud.com", ".tencentcos.cn",
	".myhuaweicloud.com", ".myhuaweicloud.eu", ".volces.com", ".ivolces.com",
}

// Other engines name these stores by schemes of their own: Google, Alibaba, Tencent, Huawei and
// Volcengine. The sink uses their S3 protocol.
func init() {
	for _, scheme := range []string{"gs", "oss", "cos", "cosn", "obs", "tos"} {
		io.Unregister(scheme) // the library would send oss:// to Amazon
		io.Register(scheme, openCompatible)
	}
}

func openCompatible(ctx context.Context, u *url.URL, props map[string]string) (io.IO, error) {
	if props[io.S3EndpointURL] == "" {
		return nil, lastingError{
			fmt.Errorf("%s:// needs the store's S3 endpoint: set iceberg.catalog.s3.endpoint", u.Scheme),
		}
	}
	store, err := io.LoadFS(ctx, storeProperties(props), "s3://"+u.Host)
	if err != nil {
		return nil, err
	}
	s3, ok := store.(*blobfs.FileIO)
	if !ok {
		return nil, fmt.Errorf("the client for S3 has the unexpected type %T", store)
	}
	return blobfs.New(ctx, s3.Bucket, blobfs.DefaultObjectLocationExtractor(u.Host, u.Scheme)), nil
}

// storeProperties returns a copy of props with the defaults that suit the S3 endpoint.
func storeProperties(given map[string]string) map[string]string {
	props := maps.Clone(given)
	fallback := func(key, value string) {
		if props[key] == "" {
			props[key] = value
		}
	}
	if inPath, err := strconv.ParseBool(props[pathStyle]); err == nil {
		fallback(io.S3ForceVirtualAddressing, strconv.FormatBool(!inPath))
	}
	u, err := url.Parse(props[io.S3EndpointURL])
	if err != nil || u.Host == "" {
		return props
	}
	if slices.ContainsFunc(hostStyle, func(domain string) bool { return strings.HasSuffix(u.Hostname(), domain) }) {
		fallback(io.S3ForceVirtualAddressing, "true")
	}
	if !strings.Contains(u.Hostname(), ".amazonaws.com") {
		fallback(io.S3CompatMode, "true") // many stores reject the checksums that Amazon's client adds
		if os.Getenv("AWS_REGION")+os.Getenv("AWS_DEFAULT_REGION") == "" && props["type"] != "glue" {
			fallback(io.S3Region, props[io.S3ClientRegion])
			fallback(io.S3Region, "us-east-1")
		}
	}
	return props
}
