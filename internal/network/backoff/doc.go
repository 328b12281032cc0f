// Package backoff computes the delays between retries. Callers decide which errors to retry, and how often.
// It also aligns the pauses of periodic checks.
package backoff
