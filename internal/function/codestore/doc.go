// Package codestore keeps the files of functions on disk, each under the SHA-256 of its bytes.
//
// A Store is a directory of blobs: what is in it under a digest is whole, has that digest and is synced. Coordinators keep what is deployed in one
// (docs/decisions/0008-code-on-coordinators.md). Pack makes one blob of a directory, the same bytes for the same files, and Unpack makes files of a
// blob. It has no goroutines.
package codestore
