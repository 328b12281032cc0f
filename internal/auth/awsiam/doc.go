// Package awsiam creates login tokens for Amazon RDS and MSK. It signs them with the credentials that AWS's SDK finds
// for this process: variables, a profile, a web identity, or the role of the container or machine.
package awsiam
