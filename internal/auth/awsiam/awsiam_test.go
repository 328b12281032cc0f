package awsiam

import (
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"github.com/millrace/millrace/internal/dev/testkit"
)

// Each token has the signature that AWS's signer computes for the documented request. Nothing is sent.
func TestTokens(t *testing.T) {
	testkit.DummyAWS(t)
	rds, rdsErr := RDSToken(t.Context(), "eu-west-1", "db.invalid:5432", "cdc")
	msk, mskErr := MSKToken(t.Context(), []string{"b-1.x.c2.kafka.eu-west-1.amazonaws.com:9098"})
	mskURL, err := base64.RawURLEncoding.DecodeString(msk)
	if err := errors.Join(rdsErr, mskErr, err); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ token, service, request string }{
		{"https://" + rds, "rds-db", "https://db.invalid:5432/?Action=connect&DBUser=cdc"},
		{string(mskURL), "kafka-cluster", "https://kafka.eu-west-1.amazonaws.com/?Action=kafka-cluster:Connect"},
	} {
		got, _ := url.Parse(c.token)
		at, _ := time.Parse("20060102T150405Z", got.Query().Get("X-Amz-Date"))
		request, _ := http.NewRequest(http.MethodGet, c.request+"&X-Amz-Expires=900", nil)
		dummy := aws.Credentials{AccessKeyID: "dummy", SecretAccessKey: "dummy-secret"}
		want, _, err := v4.NewSigner().PresignHTTP(t.Context(), dummy, request, fmt.Sprintf("%x", sha256.Sum256(nil)),
			c.service, "eu-west-1", at)
		if err != nil || !strings.HasSuffix(want, "X-Amz-Signature="+got.Query().Get("X-Amz-Signature")) {
			t.Errorf("got %s, want %s, %v", got, want, err)
		}
	}
}
