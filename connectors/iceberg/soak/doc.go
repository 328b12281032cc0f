// Package soak has the long test of the iceberg sink: make soak-iceberg MINUTES=60. It needs the
// build tag "lake".
package soak
