package awsiam

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-msk-iam-sasl-signer-go/signer"
	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/credentials/stscreds"
	"github.com/aws/aws-sdk-go-v2/feature/rds/auth"
)

const (
	// sessionName never changes, because MSK refuses a re-authentication with another principal.
	sessionName = "millrace"
	// renewBefore avoids credentials near their end, which MSK refuses with "Session too short".
	renewBefore = 5 * time.Minute
)

// configs has an aws.Config for each region. Each caches its credentials.
var configs sync.Map

func load(ctx context.Context, region string) (aws.Config, error) {
	if c, ok := configs.Load(region); ok {
		return c.(aws.Config), nil
	}
	c, err := config.LoadDefaultConfig(ctx, config.WithRegion(region),
		config.WithCredentialsCacheOptions(func(o *aws.CredentialsCacheOptions) { o.ExpiryWindow = renewBefore }),
		config.WithAssumeRoleCredentialOptions(func(o *stscreds.AssumeRoleOptions) {
			o.RoleSessionName = cmp.Or(o.RoleSessionName, sessionName)
		}),
		config.WithWebIdentityRoleCredentialOptions(func(o *stscreds.WebIdentityRoleOptions) {
			o.RoleSessionName = cmp.Or(o.RoleSessionName, sessionName)
		}))
	if err != nil {
		return c, fmt.Errorf("cannot read the node's settings for AWS: %w", err)
	}
	if c.Region == "" {
		return c, errors.New("the AWS region is unknown; set AWS_REGION")
	}
	configs.Store(region, c)
	return c, nil
}

// RDSToken returns a password for a user of the database at addr (host:port). It opens connections for 15 minutes.
func RDSToken(ctx context.Context, region, addr, user string) (string, error) {
	c, err := load(ctx, region)
	if err != nil {
		return "", err
	}
	token, err := auth.BuildAuthToken(ctx, addr, c.Region, user, c.Credentials)
	if err != nil {
		return "", fmt.Errorf("cannot sign a token for RDS; give the node AWS credentials: %w", err)
	}
	return token, nil
}

var mskHost = regexp.MustCompile(`\.kafka(?:-serverless)?\.([a-z0-9-]+)\.amazonaws\.com`)

// MSKToken returns an OAUTHBEARER token. The region is that in the brokers' names, or else the SDK's default.
func MSKToken(ctx context.Context, brokers []string) (string, error) {
	region := ""
	if m := mskHost.FindStringSubmatch(strings.Join(brokers, ",")); m != nil {
		region = m[1]
	}
	c, err := load(ctx, region)
	if err != nil {
		return "", err
	}
	token, _, err := signer.GenerateAuthTokenFromCredentialsProvider(ctx, c.Region, c.Credentials)
	if err != nil {
		return "", fmt.Errorf("cannot sign a token for MSK; give the node AWS credentials: %w", err)
	}
	return token, nil
}
