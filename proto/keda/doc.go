// Package keda has the messages of KEDA's external scalers, generated from scaler.proto. Package coordinator/rest
// serves them.
package keda
