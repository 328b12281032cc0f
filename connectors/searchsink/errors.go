package searchsink

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/millrace/millrace/connectors"
	"github.com/millrace/millrace/connectors/configdef"
	"github.com/millrace/millrace/connectors/internal/tables"
	"github.com/millrace/millrace/connectors/record"
)

// documentErrors are the types of errors that a document's own content causes.
var documentErrors = []string{
	"mapper_parsing_exception", "document_parsing_exception", "mapper_exception", "not_x_content_exception",
	"fail_processor_exception", "script_exception",
}

// documentReasons identify the errors of a document among those of type illegal_argument_exception. The servers also
// use that type for data streams, aliases without a write index and missing pipelines.
var documentReasons = []string{
	"mapper [", "mapping [", "object mapping", "object field", "immense term", "limit of ", "field name", "field [",
	"docvaluesfield", "failed to parse", "dimension", "startoffset",
}

// errorOf returns the error of a write that the server has refused. Only known errors of a document are blamed on the
// record: an unknown error could affect all records, and errors.tolerance would drop them.
func errorOf(w *write, status int, c *cause) error {
	err := fmt.Errorf("cannot write to %s: %s", w.index, c)
	reason := strings.ToLower(c.Reason)
	switch {
	case passes(status, c.Type):
		return connectors.Retriable(err)
	case strings.Contains(reason, "data stream"):
		err = configdef.WithAdvice(fmt.Errorf("%w: the sink does not support data streams", err), configdef.Advice{
			Connector: ": set " + keyIndex + " to the name of an index",
			Pipeline:  ": add a route to an index",
		})
	case status == http.StatusForbidden, status == http.StatusUnauthorized:
	case c.Type == "strict_dynamic_mapping_exception":
		if !w.declared { // otherwise all rows of the table have the field
			return &connectors.RecordError{Index: w.record, Err: err}
		}
	case slices.Contains(documentErrors, c.Type), c.Header.Processor != nil,
		c.Type == "illegal_argument_exception" &&
			slices.ContainsFunc(documentReasons, func(part string) bool { return strings.Contains(reason, part) }):
		return &connectors.RecordError{Index: w.record, Err: err}
	}
	return tables.OfTable(w.index, err)
}

// blocks notes in an index's error that it stops the table of w. The table stops at its first
// record in the batch, because w may have replaced earlier writes.
func (b *bulkWriter) blocks(w *write, err error) error {
	if w.record >= len(b.batch) {
		return err
	}
	tp := connectors.TopicPartition{Topic: b.batch[w.record].From(), Partition: b.batch[w.record].Partition}
	first := slices.IndexFunc(b.batch, func(r record.Record) bool {
		return r.From() == tp.Topic && r.Partition == tp.Partition && r.Topic == b.batch[w.record].Topic
	})
	return tables.Blocks(tp, b.batch[first].Offset, err)
}
