// Package wording translates the keys in connectors' messages to the fields of a pipeline's file.
package wording
