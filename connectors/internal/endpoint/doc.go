// Package endpoint has what the connectors' endpoints for pipelines share: the keys that follow
// from a pipeline's request, and the URLs of the systems that are both source and target.
package endpoint
