// Package expansion turns a definition into the configs of connectors. Blueprint.Expand is a pure
// function of the definition, the stored pipeline and a Layout, which has the random names.
//
// After a release, the same input must give the same keys, or users' pipelines would reload.
package expansion
