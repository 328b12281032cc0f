// Package backoff computes the delays between retries. Callers decide which errors to retry, and how often.
package backoff
