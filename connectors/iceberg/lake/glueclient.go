package lake

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/smithy-go"

	"github.com/millrace/millrace/internal/network/httpclient"
)

// glueClient sends signed requests to AWS Glue. It never repeats one.
type glueClient struct {
	endpoint, region, catalogID string
	login                       aws.CredentialsProvider
	http                        aws.HTTPClient
}

// newGlueClient takes the key of Glue, or else the key that AWS's own tools find.
func newGlueClient(ctx context.Context, props map[string]string) (*glueClient, error) {
	opts := []func(*config.LoadOptions) error{
		config.WithRegion(cmp.Or(props["glue.region"], props["client.region"], props["s3.region"])),
	}
	if key := props["glue.access-key-id"]; key != "" {
		opts = append(opts, config.WithCredentialsProvider(
			credentials.NewStaticCredentialsProvider(key, props["glue.secret-access-key"], props["glue.session-token"]),
		))
	}
	found, err := config.LoadDefaultConfig(ctx, opts...)
	if err != nil {
		return nil, err
	}
	if found.Region == "" {
		return nil, errors.New("the region of Glue is unknown: set iceberg.catalog.client.region")
	}
	endpoint := "https://glue." + found.Region + ".amazonaws.com"
	if strings.HasPrefix(found.Region, "cn-") {
		endpoint += ".cn"
	}
	endpoint = cmp.Or(props["glue.endpoint"], endpoint)
	c := &glueClient{endpoint, found.Region, props["glue.id"], found.Credentials, found.HTTPClient}
	if c.http == nil {
		c.http = httpclient.New(0, httpclient.Options{})
	}
	return c, nil
}

// call runs an action, and decodes the response into out unless that is nil. A refusal is a
// smithy.APIError.
func (c *glueClient) call(ctx context.Context, action string, in map[string]any, out any) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if c.catalogID != "" {
		in["CatalogId"] = c.catalogID
	}
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.endpoint, bytes.NewReader(body))
	if err != nil {
		return lastingError{err}
	}
	request.Header.Set("Content-Type", "application/x-amz-json-1.1")
	request.Header.Set("X-Amz-Target", "AWSGlue."+action)
	login, err := c.login.Retrieve(ctx)
	if err != nil {
		return fmt.Errorf("cannot find a key for Glue: %w", err)
	}
	sum := sha256.Sum256(body)
	err = v4.NewSigner().SignHTTP(ctx, login, request, hex.EncodeToString(sum[:]), "glue", c.region, time.Now())
	if err != nil {
		return err
	}
	response, err := c.http.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, err = io.ReadAll(io.LimitReader(response.Body, 16<<20)); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("%s in Glue: %w", action, glueError(response, body))
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(body, out)
}

func glueError(response *http.Response, body []byte) error {
	var e struct {
		Type    string `json:"__type"`
		Message string
	}
	_ = json.Unmarshal(body, &e) // a proxy may answer with a page
	// The whole form is namespace#Code:URL.
	code, _, _ := strings.Cut(cmp.Or(response.Header.Get("X-Amzn-Errortype"), e.Type, response.Status), ":")
	return &smithy.GenericAPIError{Code: code[strings.LastIndex(code, "#")+1:], Message: e.Message}
}

// isAWS reports whether Glue or S3 has refused a request with one of the codes.
func isAWS(err error, codes ...string) bool {
	e, ok := errors.AsType[smithy.APIError](err)
	return ok && slices.Contains(codes, e.ErrorCode())
}

// refusedByAWS reports a wrong key, a missing right or an invalid request.
func refusedByAWS(err error) bool {
	return isAWS(err, "AccessDeniedException", "UnrecognizedClientException", "InvalidInputException",
		"InvalidSignatureException", "AccessDenied", "InvalidAccessKeyId", "SignatureDoesNotMatch", "NoSuchBucket")
}
