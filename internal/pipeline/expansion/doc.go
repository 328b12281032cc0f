// Package expansion turns a definition into the configs of connectors. Blueprint.Expand is a pure
// function of the definition, the stored pipeline and a Layout, which has the random names.
//
// Equal definitions give equal keys. A release that changes them converts the stored pipelines in
// internal/upgrade, or these would reload at their next edit.
package expansion
