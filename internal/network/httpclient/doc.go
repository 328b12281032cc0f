// Package httpclient sets up HTTP clients, so that all of them treat TLS, proxies and timeouts alike.
package httpclient
